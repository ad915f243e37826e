// The web page: polls the server, and shows the health summary, the round-trip times and the playground's buttons.
import { loadClients, loadFound, showAges } from "./clients.js";
import { $, OLD_S, clock, duration, get, keepList, make, patch, row, serverNow, write, writeWithCode } from "./dom.js";
import { loadEvents, showResults } from "./events.js";
import { Film } from "./film.js";
import { loadHistory } from "./graphs.js";
import { showMap } from "./map.js";

const INTERVAL_MS = 1000;
const PATIENCE_MS = 6000; // The server waits less long for the daemon, so that the page can tell which of them hangs.
const PATHS_MAX = 12; // With more gateways, round-trip times are shown by site.
const SYMBOLS = { healthy: "✓", degraded: "▲", critical: "✕", unknown: "?" };
const WHY = { moving: "being taken over", silent: "did not answer the standby" };

// The health summary

let answeredAt = 0;
let outlook = null;
let failure = null; // Why the last request got no outlook.

async function look() {
  try {
    outlook = await get("outlook", PATIENCE_MS);
    [answeredAt, failure] = [Date.now(), null];
    showOutlook();
  } catch (error) {
    failure = error;
  }
  showFreshness();
}

// This also runs on a timer, because a request that hangs changes nothing by itself.
function showFreshness() {
  const ageS = (Date.now() - answeredAt) / 1000;
  const isOld = failure !== null || (outlook !== null && ageS > OLD_S && !document.hidden);
  document.body.classList.toggle("stale", isOld);
  write($("freshness"), !outlook ? "" : isOld ? `▲ data is ${duration(ageS)} old` : "● live");
  if (isOld) showNoAnswer();
  else if (outlook) showHealth(outlook.health.state, outlook.title, outlook.lines);
  showAges();
}

function showHealth(state, title, lines) {
  // A browser may freeze a hidden tab, so its title says when it was true.
  const when = document.hidden && state !== "unknown" && !failure ? `${clock(answeredAt / 1000)} ` : "";
  document.title = `${SYMBOLS[state]} ${when}${title} · gossipsa`;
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
  write($("whence"), `Mesh ${outlook.mesh}, as seen from ${outlook.gateway}`);
  $("unserved").hidden = !outlook.unserved.length;
  write($("unserved-summary"), `Clients without service (${outlook.unserved.length} listed)`);
  keepList($("unserved-rows"), outlook.unserved, (client) => client.client,
    () => row([[""], [""], [""], [""]]),
    (line, client) => [client.identity || client.client.slice(0, 12), client.remote, client.owner,
      client.detail || WHY[client.why] || client.why].forEach((text, index) => write(line.children[index], text)));
  $("result").hidden = !outlook.latest.length;
  keepList($("last"), Object.entries(Object.groupBy(outlook.latest, ([, , isPlanned]) => (isPlanned ? "planned move" : "failover"))),
    ([kind]) => kind, () => make("div", undefined, { ariaLive: "polite" }), (part, [kind, results]) => {
      const heading = make("h2", `Last ${kind}${results.length > 1 ? "s" : ""} `, { ariaLive: "off" });
      heading.append(make("span", `${duration(Math.max(0, serverNow() - results[0][0]))} ago`, { className: "quiet" }));
      patch(part, [heading, ...results.map(([, text]) => make("p", `${text}.`))]);
    });
  showResults(outlook.results);
  showGateways();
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

function showNoAnswer() {
  const say = (state, title, cause, remedy) => showHealth(state, title, [["problem", cause, remedy, "critical"]]);
  if (failure === null) {
    say("unknown", "Unknown: the page's server has not answered yet", "The data below is out of date.", "");
  } else if (!failure.status) {
    say("unknown", "Unknown: no connection to the page's server", "The data below is out of date.",
      actions ? "Check that the playground is still running." : "Check that `gossipsa page` and your SSH tunnel are still running.");
  } else if (failure.status === 504) {
    say("unknown", "Unknown: gossipsa is slow to answer", failure.message, "The data below is out of date.");
  } else if (actions) {
    say("critical", "Critical: no gateway answers", failure.message, "");
  } else {
    say("critical", "Critical: no status from gossipsa on this gateway", failure.message,
      "If charon is running, its clients stay connected, but may be unprotected. `gossipsa page` also works on any other gateway.");
  }
  $("unserved").hidden = true;
  showGateways();
}

// Without a current outlook, only a playground knows anything about its gateways.
function showGateways() {
  const isLive = outlook !== null && failure === null && Date.now() - answeredAt <= OLD_S * 1000;
  const known = new Map((outlook?.gateways ?? []).map((gateway) => [gateway.name, gateway]));
  const gateways = [...new Set([...known.keys(), ...Object.keys(actions ?? {})])].map((name) => {
    const isOff = actions?.[name]?.includes("Start");
    const unknown = { name, site: known.get(name)?.site ?? "", state: isOff ? "failed" : "unknown", clients: null, kept: null, standbys: null, remarks: [] };
    const gateway = (isLive && known.get(name)) || unknown;
    if (isOff || gateway.state === "alive") starting.delete(name);
    return starting.has(name) ? { ...gateway, state: "starting" } : gateway;
  });
  showMap(gateways, isLive ? outlook.addresses : [], showActions);
  $("public-address").hidden = !outlook?.steering;
  write($("public-address"), `Clients connect to the public address ${outlook?.steering?.public}.`);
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
const acting = new Set(); // The gateways for which a request is in flight.
const starting = new Set();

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
  const hadFocus = place.contains(document.activeElement);
  keepList(place, actions?.[gateway] ?? [], (action) => action, (action) => {
    const button = make("button", action, { type: "button", title: ACTIONS[action] ?? "" });
    button.setAttribute("aria-label", `${action}: ${gateway}`);
    // The second click of a double click would hit the button that has replaced this one.
    button.addEventListener("click", (event) => event.detail > 1 || act(action, gateway));
    return button;
  });
  if (hadFocus && !place.contains(document.activeElement)) place.closest(".card").querySelector("button").focus();
}

async function act(action, gateway) {
  if (acting.has(gateway)) return;
  acting.add(gateway);
  write($("playground-says"), `${action}: ${gateway} …`);
  try {
    const response = await fetch("playground", { method: "POST", body: JSON.stringify({ action, gateway }) });
    write($("playground-says"), response.ok ? `${action}: ${gateway}. ${ACTIONS[action] ?? (action === "Start" ? "It joins the mesh in a few seconds." : "Done.")}` : (await response.json()).error);
    await loadActions();
    if (response.ok && action === "Start") starting.add(gateway);
  } catch (error) {
    write($("playground-says"), `▲ ${action} failed: ${error.message}`);
  }
  acting.delete(gateway);
  showGateways();
}

async function loadActions() {
  actions = await get("playground").catch(() => actions);
  $("playground-says").hidden = actions === null;
  explainActions();
  if (actions && !$("playground-says").textContent) {
    write($("playground-says"), "This is a demo mesh. Use a gateway's buttons, and watch its clients move.");
  }
  showGateways();
}

// Polling

const film = new Film({ clock, make, write });
const loadFilms = async () => film.show(await get("films").catch(() => null), actions !== null);

// A hidden tab asks only for the outlook, which its title shows.
async function repeat(task, intervalMs, hiddenIntervalMs = Infinity) {
  for (let ranAt = 0; ; await new Promise((resolve) => setTimeout(resolve, intervalMs))) {
    if (document.hidden && Date.now() - ranAt < hiddenIntervalMs) continue;
    await task();
    ranAt = Date.now();
  }
}

loadActions();
repeat(look, INTERVAL_MS, 3 * INTERVAL_MS);
repeat(showFreshness, INTERVAL_MS / 2);
document.addEventListener("visibilitychange", showFreshness);
repeat(() => outlook && loadClients(outlook.gateway), INTERVAL_MS / 2);
repeat(loadFound, INTERVAL_MS / 2);
repeat(loadHistory, 2 * INTERVAL_MS);
repeat(loadEvents, 2 * INTERVAL_MS);
repeat(loadFilms, 2 * INTERVAL_MS);
repeat(() => actions && loadActions(), INTERVAL_MS);
