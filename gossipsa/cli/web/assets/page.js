// The web page: polls the server, and shows the health summary, the round-trip times and the playground's buttons.
import { loadClients } from "./clients.js";
import { $, clock, duration, get, keepList, make, row, serverNow, write, writeWithCode } from "./dom.js";
import { loadEvents, showResults } from "./events.js";
import { Film } from "./film.js";
import { loadHistory } from "./graphs.js";
import { showMap } from "./map.js";

const INTERVAL_MS = 1000;
const PATHS_MAX = 12; // With more gateways, round-trip times are shown by site.
const SYMBOLS = { healthy: "✓", degraded: "▲", critical: "✕" };
const WHY = { moving: "being taken over", silent: "did not answer the standby" };

// The health summary

let answeredAt = 0;
let outlook = null;

async function look() {
  try {
    outlook = await get("outlook");
    answeredAt = Date.now();
    showOutlook();
  } catch (error) {
    showNoAnswer(error);
  }
  const ageS = (Date.now() - answeredAt) / 1000;
  write($("freshness"), !answeredAt ? "" : ageS > 3 ? `▲ data is ${duration(ageS)} old` : "● live");
}

function showHealth(state, title, lines) {
  document.title = `${SYMBOLS[state]} ${title} · gossipsa`;
  $("verdict").dataset.state = state;
  write($("title"), title);
  const warnings = lines.filter(([, , , severity]) => severity === "warning");
  showLines($("lines"), lines.filter((line) => !warnings.includes(line)));
  showLines($("warning-lines"), warnings);
  $("warnings").hidden = !warnings.length;
  write($("warnings-summary"), `Warnings (${warnings.length})`);
}

function showLines(list, lines) {
  keepList(list, lines, ([, text, remedy]) => text + remedy, ([, text, remedy]) => {
    const [what, how] = ["what", "remedy"].map((className) => make("span", "", { className }));
    writeWithCode(what, text);
    writeWithCode(how, remedy);
    const item = make("li");
    item.append(what, how);
    return item;
  }, (item, [, , , severity]) => { item.dataset.severity = severity; });
}

function showOutlook() {
  document.body.classList.remove("stale");
  write($("whence"), `Mesh ${outlook.mesh}, as seen from ${outlook.gateway}`);
  showHealth(outlook.health.state, outlook.title, outlook.lines);
  $("unserved").hidden = !outlook.unserved.length;
  write($("unserved-summary"), `Clients without service (${outlook.unserved.length} listed)`);
  keepList($("unserved-rows"), outlook.unserved, (client) => client.client,
    () => row([[""], [""], [""], [""]]),
    (line, client) => [client.identity || client.client.slice(0, 12), client.remote, client.owner,
      client.detail || WHY[client.why] || client.why].forEach((text, index) => write(line.children[index], text)));
  const [time, text] = outlook.recorded ?? outlook.results.at(-1) ?? [];
  $("result").hidden = !text;
  if (text) {
    write($("last"), `${text}.`);
    write($("last-age"), `${duration(Math.max(0, serverNow() - time))} ago`);
  }
  showResults(outlook.results);
  showMap(outlook, showActions);
  showPaths(outlook.gateways);
  showDrills(outlook.drills);
}

function showDrills(drills) {
  $("drills").hidden = !drills.length;
  keepList($("drill-rows"), drills, (drill) => [drill.owner, drill.standby, drill.pool, drill.targets].join(" "),
    () => row([[""], [""], [""], [""], [""]]),
    (line, drill) => [drill.owner, drill.standby, drill.pool || "–",
      drill.outcome === "failed" ? `failed at ${drill.step}` : drill.outcome.replace("-", " "),
      drill.age_s === null ? "never run" : duration(drill.age_s)].forEach((text, index) => write(line.children[index], text)));
}

function showNoAnswer(error) {
  const [title, remedy] = error.isAnswered
    ? ["Critical: no status from gossipsa on this gateway",
      "Clients stay connected to charon, but may be unprotected. `gossipsa page` also works on any other gateway."]
    : ["Unknown: no connection to the page's server",
      "Check that `gossipsa page` and your SSH tunnel are still running. The data below is out of date."];
  document.body.classList.add("stale");
  showHealth("critical", title, [["problem", error.message, remedy, "critical"]]);
  $("unserved").hidden = true;
}

// Round-trip times

const median = (numbers) => numbers.sort((a, b) => a - b)[numbers.length >> 1];

function showPaths(gateways) {
  const isLarge = gateways.length > PATHS_MAX;
  const place = new Map(gateways.map((gateway) => [gateway.name, isLarge ? gateway.site : gateway.name]));
  const places = [...new Set(place.values())].sort();
  const found = new Map();
  for (const gateway of gateways) {
    for (const [other, ms] of Object.entries(gateway.round_trips)) {
      const pair = `${place.get(gateway.name)}\n${place.get(other)}`;
      found.set(pair, [...(found.get(pair) ?? []), ms]);
    }
  }
  const headings = make("tr");
  headings.append(make("td", isLarge ? "Site" : "From"), ...places.map((name) => make("th", name, { scope: "col" })));
  const head = make("thead");
  head.append(headings);
  const body = make("tbody");
  for (const from of places) {
    const line = make("tr");
    line.append(make("th", from, { scope: "row" }), ...places.map((to) => {
      const times = found.get(`${from}\n${to}`);
      return make("td", times ? `${median(times).toFixed(1)} ms` : from === to ? "" : "–");
    }));
    body.append(line);
  }
  $("paths").replaceChildren(head, body);
}

// The playground: buttons that kill, pause or disconnect a gateway of a demo

const ACTIONS = {
  Kill: "A power cut. The standbys detect it and take over.",
  Reboot: "The gateway first moves its clients away, then restarts as a standby.",
  Pause: "The gateway freezes, like a stalled virtual machine, until you resume it.",
  "Cut off": "A pulled cable. The gateway runs, but reaches neither gateways nor clients.",
  Partition: "The gateway reaches all clients, but only those gateways that you also partitioned.",
};

let actions = null;

function explainActions() {
  const offered = Object.values(actions ?? {}).flat();
  $("actions-help").hidden = actions === null;
  keepList($("actions-help"), Object.keys(ACTIONS).filter((action) => offered.includes(action)), (action) => action, (action) => {
    const entry = make("div");
    entry.append(make("dt", `${action}:`), make("dd", ACTIONS[action]));
    return entry;
  });
}

function showActions(place, gateway) {
  keepList(place, actions?.[gateway] ?? [], (action) => action, (action) => {
    const button = make("button", action, { type: "button", title: ACTIONS[action] ?? "" });
    button.setAttribute("aria-label", `${action}: ${gateway}`);
    button.addEventListener("click", () => act(action, gateway));
    return button;
  });
}

async function act(action, gateway) {
  write($("playground-says"), `${action}: ${gateway} …`);
  try {
    const response = await fetch("playground", { method: "POST", body: JSON.stringify({ action, gateway }) });
    write($("playground-says"), response.ok ? `${action}: ${gateway}. ${ACTIONS[action] ?? "Done."}` : (await response.json()).error);
  } catch (error) {
    write($("playground-says"), `▲ ${action} failed: ${error.message}`);
  }
  await loadActions();
}

async function loadActions() {
  actions = await get("playground").catch(() => actions);
  $("playground-says").hidden = actions === null;
  explainActions();
  if (actions && !$("playground-says").textContent) {
    write($("playground-says"), "This is a demo mesh. Use a gateway's buttons, and watch its clients move.");
  }
  if (outlook) showMap(outlook, showActions);
}

// Polling

const film = new Film({ clock, make, write });
const loadFilms = async () => film.show(await get("films").catch(() => null), actions !== null);

// A hidden tab sends no requests.
async function repeat(task, intervalMs) {
  for (;;) {
    if (!document.hidden) await task();
    await new Promise((resolve) => setTimeout(resolve, intervalMs));
  }
}

loadActions();
repeat(look, INTERVAL_MS);
repeat(() => outlook && loadClients(outlook.gateway), INTERVAL_MS / 2);
repeat(loadHistory, 2 * INTERVAL_MS);
repeat(loadEvents, 2 * INTERVAL_MS);
repeat(loadFilms, 2 * INTERVAL_MS);
repeat(() => actions && loadActions(), INTERVAL_MS);
