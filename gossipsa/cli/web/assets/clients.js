// The client list, and the details of one client from all gateways.
import { $, clock, get, keepList, make, plural, row, write } from "./dom.js";

const SHOWN = 200;
const LABELS = ["Client", "Virtual IP", "Remote address", "Owner", "Replicas", "Protected"];

let clients = [];
let source = "this gateway";
let dueAt = 0;

// Listing costs the daemon time for each client, so a long list is refreshed less often.
export async function loadClients(gateway) {
  if (Date.now() < dueAt && (gateway ?? source) === source) return;
  source = gateway ?? source;
  try {
    clients = (await get("clients")).map(([id, identity, addresses, remote, owner, replicas, trouble, isProtected]) => ({
      id, isProtected, cells: [identity || id.slice(0, 12), addresses, remote, owner, replicas, protection(isProtected, trouble)],
    }));
    const rank = (client) => (client.isProtected === false ? 0 : client.isProtected ? 1 : 2);
    clients.sort((a, b) => rank(a) - rank(b) || (a.cells[0] < b.cells[0] ? -1 : 1));
    dueAt = Date.now() + Math.max(5000, 5 * clients.length);
    showClients();
  } catch (error) {
    write($("clients-says"), `▲ The list is out of date: ${error.message}`);
  }
}

function protection(isProtected, trouble) {
  if (isProtected === null) return "select to check";
  return isProtected ? "yes" : `no${trouble && ` (${trouble})`}`;
}

function showClients() {
  const text = $("find-text").value.trim().toLowerCase();
  const chosen = clients.filter(({ id, cells }) => id.startsWith(text) || cells.some((cell) => cell.toLowerCase().includes(text)));
  keepList($("clients"), chosen.slice(0, SHOWN), (client) => client.id, ({ id }) => {
    const line = row(LABELS.map(() => [""]));
    LABELS.forEach((label, index) => { line.children[index].dataset.label = label; });
    const button = make("button", "", { type: "button", className: "link" });
    button.addEventListener("click", () => explain(id));
    line.firstChild.append(button);
    return line;
  }, (line, { cells: [name, ...others], isProtected }) => {
    line.dataset.protected = isProtected;
    write(line.firstChild.firstChild, name);
    others.forEach((cell, index) => write(line.children[index + 1], cell || "–"));
  });
  $("clients-table").hidden = !chosen.length;
  const matches = text ? ` Matches: ${chosen.length}.` : "";
  const more = chosen.length > SHOWN ? ` The first ${SHOWN} are shown.` : "";
  write($("clients-says"), `${source} serves or has a copy of ${plural(clients.length, "client")}.${matches}${more}`
    + " To find any other client, enter its full identity or address and search all gateways.");
}

function account(client) {
  const article = make("article", undefined, { className: "account" });
  article.append(make("h3", client.headline));
  for (const [text, isWarning] of client.prospects) article.append(make("p", isWarning ? `▲ ${text}` : text));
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
  article.append(table, ...(client.history.length ? [make("h3", "Recent events"), past] : []));
  return article;
}

async function explain(text) {
  $("found").replaceChildren(make("p", "Asking all gateways …"));
  try {
    const found = await get(`client?about=${encodeURIComponent(text)}`);
    const none = make("p", `No client “${text}” was found on ${plural(found.asked.length, "gateway")}.`);
    const gaps = found.silent.length ? [make("p", `▲ No answer from ${found.silent.join(", ")}.`)] : [];
    $("found").replaceChildren(...(found.clients.length ? found.clients.map(account) : [none]), ...gaps);
  } catch (error) {
    $("found").replaceChildren(make("p", `▲ ${error.message}`));
  }
  $("found").scrollIntoView({ block: "nearest" });
}

$("find-form").addEventListener("submit", (event) => {
  event.preventDefault();
  const text = $("find-text").value.trim();
  if (text) explain(text);
});
$("find-text").addEventListener("input", () => {
  $("found").replaceChildren();
  showClients();
});
