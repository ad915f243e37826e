// The failover replay. Each client is a dot that moves from the dead gateway to its new owner.

const PLAYED_S = 10;
const FLIGHT_S = 0.12; // How long a dot takes to move, on the failover's time scale.
const [CALLED, SERVED, HELD, TAKER] = [0, 1, 2, 3];
const $ = (id) => document.getElementById(id);
const isCalm = matchMedia("(prefers-reduced-motion: reduce)");

export class Film {
  constructor({ clock, make, write }) {
    Object.assign(this, { clock, make, write, films: [], film: null, atS: 0, playing: 0 });
    $("film-choice").addEventListener("change", () => this.choose($("film-choice").value));
    $("film-time").addEventListener("input", () => { this.stop(); this.seek($("film-time").value / 1000); });
    $("film-play").addEventListener("click", () => (this.playing ? this.stop() : this.play()));
    $("film").addEventListener("toggle", () => { this.stop(); if ($("film").open && !isCalm.matches) this.play(); });
    new ResizeObserver(() => this.draw()).observe($("film-picture"));
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.draw());
  }

  // isPlayed: start the replay of a new failover automatically.
  show(films, isPlayed) {
    if (!films) return;
    const before = this.films.at(-1)?.takeover;
    this.films = films;
    $("film").hidden = !films.length;
    if (!films.length) return;
    const latest = films.at(-1).takeover;
    const chosen = latest !== before ? latest : this.film.takeover;
    if (latest !== before || films.length !== $("film-choice").children.length) {
      $("film-choice").replaceChildren(...[...films].reverse().map((film) =>
        this.make("option", `${film.gateway}, ${this.clock(film.begins)}`, { value: film.takeover })));
    }
    const film = films.find((each) => each.takeover === chosen) ?? films.at(-1);
    $("film-choice").value = film.takeover;
    const isNew = film.takeover !== this.film?.takeover;
    if (isNew || JSON.stringify(film) !== JSON.stringify(this.film)) this.load(film, isNew);
    if (isNew && isPlayed && $("film").open && !this.playing && !isCalm.matches) this.play();
  }

  choose(takeover) {
    this.stop();
    this.load(this.films.find((film) => film.takeover === takeover), true);
  }

  load(film, isNew) {
    const wasAtEnd = isNew || this.atS >= this.film.length_s;
    this.film = film;
    $("film-time").max = Math.ceil(film.length_s * 100) * 10;
    $("film-moments").replaceChildren(...film.moments.map(([atS, own, text]) => {
      const item = this.make("li");
      const button = this.make("button", `${atS.toFixed(2)} s  ${own}: ${text}`, { type: "button" });
      button.addEventListener("click", () => { this.stop(); this.seek(atS); });
      item.append(button);
      return item;
    }));
    this.place();
    if (!this.playing) this.seek(wasAtEnd ? film.length_s : this.atS);
  }

  // Gives each client a position in its new owner's box, in order of arrival.
  place() {
    const taken = this.film.takers.map(() => 0);
    this.seats = [];
    const order = this.film.clients.map((_, index) => index).filter((index) => this.film.clients[index][SERVED] !== null);
    order.sort((a, b) => this.film.clients[a][SERVED] - this.film.clients[b][SERVED]);
    for (const index of order) this.seats[index] = taken[this.film.clients[index][TAKER]]++;
    this.most = Math.max(1, this.film.clients.length);
  }

  play() {
    if (this.atS >= this.film.length_s) this.seek(0);
    this.write($("film-play"), "Pause");
    let before = performance.now();
    const step = (now) => {
      this.seek(this.atS + (now - before) / 1000 * this.film.length_s / PLAYED_S);
      before = now;
      if (this.atS >= this.film.length_s) this.stop();
      else this.playing = requestAnimationFrame(step);
    };
    this.playing = requestAnimationFrame(step);
  }

  stop() {
    cancelAnimationFrame(this.playing);
    this.playing = 0;
    this.write($("film-play"), "Play");
  }

  seek(atS) {
    this.atS = Math.min(Math.max(0, atS), this.film.length_s);
    $("film-time").value = Math.round(this.atS * 1000);
    const counts = { waiting: 0, called: 0, served: 0, held: 0 };
    for (const client of this.film.clients) counts[this.state(client)]++;
    // The history has the true numbers. Restarted gateways have forgotten the times of their clients.
    const { moved, lost, unconfirmed } = this.film.entry;
    const isOver = this.atS >= this.film.length_s;
    const untold = moved + lost + unconfirmed - this.film.clients.length;
    const parts = [
      `${this.film.gateway}: ${isOver ? moved : counts.served} of ${moved + lost + unconfirmed} clients taken over`,
      ...(isOver ? [lost && `${lost} lost`, unconfirmed && `${unconfirmed} unconfirmed`]
        : [counts.called && `${counts.called} contacted`, counts.waiting && `${counts.waiting} waiting`, counts.held && `${counts.held} failed`]),
      untold > 0 && `${untold} not shown`,
    ];
    const text = `${this.atS.toFixed(1)} s · ${parts.filter(Boolean).join(", ")}`;
    this.write($("film-says"), text);
    $("film-time").setAttribute("aria-valuetext", text);
    this.draw();
  }

  state(client) {
    if (client[SERVED] !== null && client[SERVED] <= this.atS) return "served";
    if (client[HELD] !== null && client[HELD] <= this.atS) return "held";
    return client[CALLED] !== null && client[CALLED] <= this.atS ? "called" : "waiting";
  }

  draw() {
    const canvas = $("film-picture");
    const { clientWidth: width, clientHeight: height } = canvas;
    if (!this.film || !width) return;
    const scale = devicePixelRatio || 1;
    canvas.width = width * scale;
    canvas.height = height * scale;
    const pen = canvas.getContext("2d");
    pen.scale(scale, scale);
    const style = getComputedStyle(document.documentElement);
    const colour = (name) => style.getPropertyValue(`--${name}`).trim();
    const gap = 12;
    const left = { x: 1, y: 1, width: width * 0.32, height: height - 2 };
    const rowHeight = (height - gap * (this.film.takers.length - 1)) / Math.max(1, this.film.takers.length);
    const boxes = this.film.takers.map((_, index) => (
      { x: width * 0.55, y: 1 + index * (rowHeight + gap), width: width * 0.45 - 1, height: rowHeight - 2 }));
    pen.font = "600 14px system-ui, sans-serif";
    pen.textBaseline = "top";
    const served = this.film.takers.map(() => 0);
    for (const client of this.film.clients) if (this.state(client) === "served") served[client[TAKER]]++;
    const frame = (box, name, edge) => {
      pen.strokeStyle = colour(edge);
      pen.lineWidth = 1.5;
      pen.strokeRect(box.x, box.y, box.width, box.height);
      pen.fillStyle = colour("ink");
      pen.fillText(name, box.x + 8, box.y + 7, box.width - 16);
    };
    frame(left, `✕ ${this.film.gateway}`, "problem");
    boxes.forEach((box, index) => frame(box, `${this.film.takers[index]}  +${served[index]}`, "well"));
    // One size for all dots: the largest with which every box has room for its clients.
    let size = 22;
    const seats = (box) => Math.floor((box.width - 12) / size) * Math.floor((box.height - 32) / size);
    const need = this.film.takers.map((_, index) =>
      this.film.clients.filter((client) => client[TAKER] === index && client[SERVED] !== null).length);
    while (size > 1.5 && (seats(left) < this.most || boxes.some((box, index) => seats(box) < need[index]))) size *= 0.92;
    const seat = (box, index) => {
      const across = Math.max(1, Math.floor((box.width - 12) / size));
      return [box.x + 6 + (index % across + 0.5) * size, box.y + 28 + (Math.floor(index / across) + 0.5) * size];
    };
    const radius = size * 0.36;
    this.film.clients.forEach((client, index) => {
      const state = this.state(client);
      let [x, y] = seat(left, index);
      if (client[SERVED] !== null) {
        const begins = client[SERVED] - FLIGHT_S;
        const part = isCalm.matches ? Number(state === "served") : Math.min(1, Math.max(0, (this.atS - begins) / FLIGHT_S));
        const [toX, toY] = seat(boxes[client[TAKER]], this.seats[index]);
        const eased = part * part * (3 - 2 * part);
        x += (toX - x) * eased;
        y += (toY - y) * eased;
      }
      this.dot(pen, x, y, radius, state, colour);
    });
  }

  dot(pen, x, y, radius, state, colour) {
    pen.beginPath();
    pen.lineWidth = Math.max(0.7, radius / 4);
    if (state === "held") {
      pen.strokeStyle = colour("problem");
      pen.moveTo(x - radius, y - radius);
      pen.lineTo(x + radius, y + radius);
      pen.moveTo(x + radius, y - radius);
      pen.lineTo(x - radius, y + radius);
      pen.stroke();
      return;
    }
    pen.strokeStyle = pen.fillStyle = colour(state === "served" ? "well" : "warning");
    pen.arc(x, y, radius, 0, 2 * Math.PI);
    pen.stroke();
    if (state === "served") pen.fill();
    if (state === "called") {
      pen.beginPath();
      pen.arc(x, y, radius, Math.PI / 2, 1.5 * Math.PI);
      pen.fill();
    }
  }
}
