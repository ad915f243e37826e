// The client list, and the details of one client from all gateways.
import { $, OLD_S, clock, duration, get, keepList, make, patch, plural, row, serverNow, write } from "./dom.js";

const SHOWN = 200;
const LABELS = ["Client", "Virtual IP", "Remote address", "Owner", "Replicas", "Protected"];

let list = null; // The server's last list, and the gateway that it is from.
let search = null; // What all gateways are asked about, with their last answer.
let isInView = false;

// Each answer costs the daemon time for every client. It is refreshed only while it is on the screen.
const isDue = (answer) => isInView && serverNow() >= answer.time + answer.interval_s;

export async function loadClients(gateway) {
  if (list?.gateway === gateway && !isDue(list)) return;
  const answer = await get("clients").catch(() => null);
  if (answer === null || (answer.time === list?.time && list.gateway === gateway)) return;
  const rank = (client) => (client.isProtected === false ? 0 : client.isProtected ? 1 : 2);
  const clients = answer.rows.map(clientOf).sort((a, b) => rank(a) - rank(b) || (a.cells[0] < b.cells[0] ? -1 : 1));
  list = { time: answer.time, interval_s: answer.interval_s, gateway, clients };
  showClients();
}

export function showAges() {
  for (const [id, answer] of [["clients-age", list], ["found-age", search?.answer]]) {
    const ageS = answer ? serverNow() - answer.time : 0;
    write($(id), ageS > OLD_S ? `▲ As of ${clock(answer.time)}, ${duration(ageS)} ago. This may have changed.` : "");
  }
}

const clientOf = ([id, identity, addresses, remote, owner, replicas, trouble, isProtected]) => (
  { id, isProtected, cells: [identity || id.slice(0, 12), addresses, remote, owner, replicas, protection(isProtected, trouble)] });

function protection(isProtected, trouble) {
  if (isProtected === null) return "select to check";
  return isProtected ? "yes" : `no${trouble && ` (${trouble})`}`;
}

// The clients that match the text, including those that only other gateways know.
function matching() {
  const text = $("find-text").value.trim().toLowerCase();
  const listed = (list?.clients ?? []).filter(({ id, cells }) => id.startsWith(text) || cells.some((cell) => cell.toLowerCase().includes(text)));
  const found = (search?.answer?.clients ?? []).filter((each) => each.row).map((each) => clientOf(each.row));
  return [...new Map([...listed, ...found].map((client) => [client.id, client])).values()];
}

function showClients() {
  const chosen = matching();
  keepList($("clients"), chosen.slice(0, SHOWN), (client) => client.id, ({ id }) => {
    const line = row(LABELS.map(() => [""]));
    LABELS.forEach((label, index) => { line.children[index].dataset.label = label; });
    const button = make("button", "", { type: "button", className: "link", tabIndex: -1 });
    button.addEventListener("click", () => explain(id, true));
    line.firstChild.append(button);
    return line;
  }, (line, { cells: [name, ...others], isProtected }) => {
    line.dataset.protected = isProtected;
    write(line.firstChild.firstChild, name);
    others.forEach((cell, index) => write(line.children[index + 1], cell || "–"));
  });
  $("clients-table").hidden = !chosen.length;
  const matches = $("find-text").value.trim() && (chosen.length || !search?.answer?.clients.length) ? ` Matches: ${chosen.length}.` : "";
  const more = chosen.length > SHOWN ? ` The first ${SHOWN} are shown.` : "";
  write($("clients-says"), !list ? "" : `${list.gateway} serves or has a copy of ${plural(list.clients.length, "client")}.${matches}${more}`
    + " To find any other client, enter its full identity or address and search all gateways."
    + " In the table, the arrow keys select a client.");
}

function account(client) {
  const prospects = client.prospects.map(([text, isWarning]) => make("p", isWarning ? `▲ ${text}` : text));
  const table = make("table");
  for (const [label, text] of client.particulars) {
    const line = make("tr");
    line.append(make("th", label, { scope: "row" }), make("td", text));
    table.append(line);
  }
  const past = make("table");
  for (const [time, own, text, detail] of client.history) {
    past.append(row([[clock(time), "nowrap"], [own, "nowrap"], [detail ? `${text} (${detail})` : text]]));
  }
  return [make("h3", client.headline), ...prospects, table, ...(client.history.length ? [make("h3", "Recent events"), past] : [])];
}

export const loadFound = () => search && !search.isAsking && isDue(search.asked) && ask(search);

async function ask(own) {
  own.isAsking = true;
  const answer = await get(`client?about=${encodeURIComponent(own.text)}`).catch((error) => error);
  own.isAsking = false;
  if (own !== search) return;
  if (answer instanceof Error) {
    own.asked = { time: serverNow(), interval_s: OLD_S };
    write($("found-says"), `▲ ${answer.message}`);
    return;
  }
  own.asked = own.answer = answer;
  const matches = matching().length;
  const result = answer.clients.length ? `Found ${plural(answer.clients.length, "client")}.`
    : own.isSelected ? "This client is no longer known."
    : matches ? `The table has ${plural(matches, "matching client")}. Select one for its details.`
    : `No client “${own.text}” was found on ${plural(answer.asked.length, "gateway")}. “gossipsa sessions” lists past sessions.`;
  write($("found-says"), result + (answer.silent.length ? ` ▲ No answer from ${answer.silent.join(", ")}.` : ""));
  patch($("found"), answer.clients.flatMap(account));
  showClients();
}

async function explain(text, isSelected) {
  forgetSearch();
  const own = search = { text, isSelected };
  write($("found-says"), "Asking all gateways …");
  await ask(own);
  if (own === search) $("found-says").scrollIntoView({ block: "nearest" });
}

function forgetSearch() {
  search = null;
  for (const id of ["found", "found-says", "found-age"]) $(id).replaceChildren();
}

// The gateways find only whole names. If those have no client and the table has one, that is the one.
$("find-form").addEventListener("submit", async (event) => {
  event.preventDefault();
  const text = $("find-text").value.trim();
  if (!text) return;
  await explain(text, false);
  const [only, other] = matching();
  if (search?.text === text && search.answer?.clients.length === 0 && only && !other) explain(only.id, true);
});
$("find-text").addEventListener("input", () => {
  forgetSearch();
  showClients();
});

// The table is one stop for the Tab key.
$("clients-table").addEventListener("keydown", (event) => {
  const line = event.target.closest("tr");
  const next = { ArrowDown: line ? line.nextElementSibling : $("clients").firstChild, ArrowUp: line?.previousElementSibling }[event.key];
  if (!next) return;
  event.preventDefault();
  next.querySelector("button").focus();
});
new IntersectionObserver((entries) => { isInView = entries.at(-1).isIntersecting; }).observe($("client-section"));
