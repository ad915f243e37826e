// Helpers shared by all parts of the page. Names of gateways and clients are always inserted as text, never as HTML.

export const $ = (id) => document.getElementById(id);
export const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;
export const clock = (unix) => new Date(unix * 1000).toLocaleTimeString([], { hourCycle: "h23" });

let clockAheadMs = 0; // How far the server's clock is ahead of the browser's.
export const serverNow = () => (Date.now() + clockAheadMs) / 1000;

export const OLD_S = 5; // Older data is marked as old.

export function make(name, text, properties = {}) {
  const element = document.createElement(name);
  if (text !== undefined) element.textContent = text;
  return Object.assign(element, properties);
}

export function shape(name, attributes = {}) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return element;
}

// Changes the text only if it differs, so that screen readers do not repeat it.
export function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// Like write, but shows `commands` in backticks as code.
export function writeWithCode(element, text) {
  if (element.dataset.text === text) return;
  element.dataset.text = text;
  element.replaceChildren(...text.split("`").map((part, index) => (index % 2 ? make("code", part) : part)));
}

// A table row. Each cell is [text, class name].
export function row(cells) {
  const line = make("tr");
  line.append(...cells.map(([text, kind]) => make("td", text, { className: kind ?? "" })));
  return line;
}

// Updates a list in place. Existing elements are reused, so a button keeps the keyboard focus.
export function keepList(list, items, key, create, update = () => {}) {
  const wanted = new Set(items.map(key));
  for (const element of [...list.children]) if (!wanted.has(element.dataset.key)) element.remove();
  const known = new Map([...list.children].map((element) => [element.dataset.key, element]));
  items.forEach((item, index) => {
    let element = known.get(key(item));
    if (element === undefined) {
      element = create(item);
      element.dataset.key = key(item);
      known.set(key(item), element);
    }
    update(element, item);
    if (list.children[index] !== element) list.insertBefore(element, list.children[index] ?? null);
  });
}

export async function get(path, patienceMs = 15000) {
  const response = await fetch(path, { signal: AbortSignal.timeout(patienceMs) });
  clockAheadMs = Date.parse(response.headers.get("Date")) - Date.now() || 0;
  if (response.headers.get("Content-Type") !== "application/json") throw new Error(await response.text());
  const answer = await response.json();
  if (!response.ok) throw Object.assign(new Error(answer.error), { status: response.status });
  return answer;
}

// Replaces only the children that differ, so that selected text and a screen reader's place survive a refresh.
export function patch(element, children) {
  children.forEach((child, index) => {
    const old = element.children[index];
    if (!old) element.append(child);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (element.children.length > children.length) element.lastChild.remove();
}

export function duration(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  return seconds < 129600 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}
