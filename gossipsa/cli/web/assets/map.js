// The map: sites, their gateways and service addresses, and arrows to the standbys that would take over.
import { $, keepList, make, plural, shape, write } from "./dom.js";
import { drawGatewayGraph } from "./graphs.js";

const STATES = { alive: "● up", suspect: "▲ suspected", failed: "✕ down", left: "○ stopped", starting: "… starting", unknown: "? unknown" };
const CARD_WIDTH_MIN = 175;
const ARROWS_MAX = 12; // With more gateways the map is a grid, and labels on the standbys replace the arrows.

let gateways = [];
let addresses = [];
let chosen = null; // The name of the gateway that the user selected.
let showActions = () => {};
const cards = new Map();

export function showMap(shown, serviceAddresses, actionsOf) {
  gateways = [...shown].sort((a, b) => a.site.localeCompare(b.site) || a.name.localeCompare(b.name));
  addresses = serviceAddresses;
  showActions = actionsOf;
  update();
}

// The gateway whose failure the map shows. Until the user selects one, it is the first that has clients.
function selected() {
  return gateways.find((each) => each.name === chosen) ?? gateways.find((each) => each.clients) ?? gateways[0];
}

function update() {
  if (!gateways.length) return;
  // The map itself is narrower while it is a column, so measure the line above it.
  const fitsInRow = $("map-says").clientWidth / gateways.length >= CARD_WIDTH_MIN;
  $("map").dataset.layout = gateways.length > ARROWS_MAX ? "grid" : fitsInRow ? "row" : "column";
  const failing = selected();
  cards.clear();
  keepList($("gateways"), [...new Set(gateways.map((each) => each.site))], (site) => site, (site) => {
    const box = make("li", undefined, { className: "site" });
    box.append(make("h3", site ? `Site ${site}` : "No site"), make("ul", undefined, { className: "cards" }));
    return box;
  }, (box, site) => {
    const members = gateways.filter((each) => each.site === site);
    box.style.flexGrow = members.length;
    keepList(box.lastChild, members, (each) => each.name, createCard, (card, each) => updateCard(card, each, failing));
  });
  write($("map-says"), prediction(failing));
  drawArrows(failing);
}

function createCard({ name }) {
  const card = make("li", undefined, { className: "card" });
  const heading = make("h4");
  heading.append(make("button", name, { type: "button" }), make("span", "", { className: "state" }));
  const part = (tag, className) => make(tag, undefined, { className });
  card.append(heading, part("p", "count"), shape("svg", { class: "spark", "aria-hidden": true }), part("ul", "addresses"),
    part("p", "risk"), part("p", "quiet"), part("p", "gain"), part("div", "acts"));
  card.addEventListener("click", (event) => {
    if (event.target.closest(".acts")) return;
    chosen = name;
    update();
  });
  return card;
}

function updateCard(card, gateway, failing) {
  const [heading, count, graph, held, risk, details, gain, acts] = card.children;
  cards.set(gateway.name, card);
  Object.assign(card.dataset, { state: gateway.state, severity: gateway.severity ?? "" });
  card.classList.toggle("selected", gateway === failing);
  heading.firstChild.setAttribute("aria-pressed", gateway === failing);
  write(heading.lastChild, STATES[gateway.state] ?? gateway.state);
  write(count, gateway.clients === null ? "No report" : plural(gateway.clients, "client"));
  drawGatewayGraph(graph, gateway.name);
  const own = addresses.filter((each) => (each.holder || each.home) === gateway.name);
  keepList(held, own, (each) => each.address, () => make("li"), (item, each) => {
    const isDown = !each.holder || gateway.state === "failed";
    const note = isDown ? "down" : !each.takers.length ? "no standby" : each.home && each.home !== each.holder ? `from ${each.home}` : "";
    item.dataset.severity = isDown ? "critical" : each.takers.length ? "" : "degraded";
    write(item, `◆ ${each.address}${note && ` (${note})`}`);
  });
  write(risk, gateway.immovable ? `▲ ${gateway.immovable} unprotected` : "");
  const standby = gateway.kept === null ? "" : `standby for ${plural(gateway.kept, "client")}`;
  write(details, [gateway.address, standby, gateway.version && `version ${gateway.version}`, ...gateway.remarks].filter(Boolean).join("\n"));
  const taken = standbysOf(failing).get(gateway.name);
  write(gain, taken ? `Would take over ${describe(taken)}` : "");
  showActions(acts, gateway.name);
}

// By standby, the clients and service addresses that it would take over from a gateway.
function standbysOf(gateway) {
  const found = new Map(Object.entries(gateway.standbys ?? {}).map(([name, clients]) => [name, { clients, addresses: [] }]));
  if (gateway.state === "failed" || gateway.state === "left") return found;
  for (const { address, holder, takers: [first] } of addresses) {
    if (holder !== gateway.name || !first) continue;
    if (!found.has(first)) found.set(first, { clients: 0, addresses: [] });
    found.get(first).addresses.push(address);
  }
  return found;
}

const describe = (taken) => [taken.clients && plural(taken.clients, "client"), ...taken.addresses].filter(Boolean).join(" and ");

function prediction(gateway) {
  if (gateway.state === "failed") return `${gateway.name} is down or unreachable.`;
  if (gateway.state === "left") return `gossipsa was stopped on ${gateway.name}.`;
  if (gateway.state === "unknown") return `The state of ${gateway.name} is unknown.`;
  if (gateway.standbys === null) return `${gateway.name} has not reported where its clients would go.`;
  const parts = [...standbysOf(gateway)].map(([name, taken]) => `${name} would take over ${describe(taken)}`);
  if (gateway.immovable) parts.push(`${plural(gateway.immovable, "client")} would have to reconnect, or lose networks`);
  if (parts.length) return `If ${gateway.name} failed now: ${parts.join("; ")}.`;
  return gateway.clients ? `No standby is confirmed for the clients of ${gateway.name} yet.` : `${gateway.name} has no clients.`;
}

// Arcs run above a row of gateways, or to the right of a column, so that they never cross a card.
function drawArrows(failing) {
  const { layout } = $("map").dataset;
  const frame = $("map").getBoundingClientRect();
  const sites = $("gateways").getBoundingClientRect();
  const isRow = layout === "row";
  const room = isRow ? sites.top - frame.top : frame.right - sites.right;
  const point = (along, out) => (isRow ? [along, room - out] : [sites.right - frame.left + out, along]);
  const anchor = (name) => {
    const box = cards.get(name).getBoundingClientRect();
    return isRow ? { along: box.left + box.width / 2 - frame.left, out: sites.top - box.top }
      : { along: box.top + box.height / 2 - frame.top, out: box.right - sites.right };
  };
  const place = (name) => gateways.findIndex((each) => each.name === name);
  const [others, arrows, labels] = [[], [], []];
  for (const gateway of layout === "grid" ? [] : gateways) {
    for (const [name, taken] of standbysOf(gateway)) {
      if (!cards.has(name) || name === gateway.name) continue;
      const [from, to] = [anchor(gateway.name), anchor(name)];
      const reach = Math.abs(place(name) - place(gateway.name)) / (gateways.length - 1);
      const height = (room - 16) * (0.25 + 0.75 * reach);
      const end = to.out + (gateway === failing ? 9 : 0);
      const d = `M${point(from.along, from.out)} L${point(from.along, 2)} C${point(from.along, height * 4 / 3)} `
        + `${point(to.along, height * 4 / 3)} ${point(to.along, 2)} L${point(to.along, end)}`;
      if (gateway !== failing) {
        others.push(shape("path", { d, class: "other" }));
        continue;
      }
      const tip = [point(to.along, to.out), point(to.along - 6, to.out + 11), point(to.along + 6, to.out + 11)];
      arrows.push(shape("path", { d, class: "arrow" }), shape("polygon", { points: tip.join(" ") }));
      const [x, y] = point((from.along + to.along) / 2, height);
      const label = shape("text", { x, y });
      label.textContent = !taken.clients ? "◆" : isRow ? plural(taken.clients, "client") : taken.clients;
      labels.push(label);
    }
  }
  $("arrows").replaceChildren(...others, ...arrows, ...labels);
}

addEventListener("resize", update);
