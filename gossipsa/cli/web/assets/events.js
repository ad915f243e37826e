// The event list. An event that several gateways report, or a warning that repeats, takes one row.
import { $, clock, get, keepList, row, write } from "./dom.js";

const SHOWN = 200;
const TOGETHER_S = 5;
const FILTERS = {
  notable: (group) => !group.routine,
  warnings: (group) => ["warning", "problem"].includes(group.level),
  all: () => true,
};

const newestFirst = (a, b) => b.time - a.time;

let groups = [];
let results = [];
let lastNumber = 0;

function belongsTo(group, event) {
  if (["event", "gateway", "client", "takeover"].some((key) => group[key] !== event[key])) return false;
  if (event.event === "stalled") return true; // Frequent on a busy host, with a different delay each time.
  const isSameText = group.text === event.text;
  if (group.reporters.has(event.own)) return isSameText && event.level !== "info";
  return isSameText && (event.level !== "info" || Math.abs(event.time - group.time) <= TOGETHER_S);
}

export async function loadEvents() {
  const news = await get(`events?after=${lastNumber}`).catch(() => []);
  for (const event of news) {
    lastNumber = event.number;
    let group = groups.find((each) => belongsTo(each, event));
    if (group === undefined) groups.unshift(group = { ...event, reporters: new Set(), count: 0, first: event.time });
    Object.assign(group, { text: event.text, time: Math.max(group.time, event.time), count: group.count + 1 });
    group.reporters.add(event.own);
  }
  // Protocol details must not push the other events out.
  groups.sort(newestFirst);
  groups = [true, false].flatMap((routine) => groups.filter((group) => group.routine === routine).slice(0, SHOWN));
  if (news.length) showEvents();
}

// Each failover and planned move gets a row with its result.
export function showResults(found) {
  results = found.map(([time, text], index) => (
    { number: `result ${index}`, time, text, level: "result", client: "", reporters: new Set(), count: 0 }));
  showEvents();
}

function showEvents() {
  const shown = [...results, ...groups].filter(FILTERS[$("events-filter").value]).sort(newestFirst);
  keepList($("events"), shown, (group) => String(group.number),
    () => row([["", "nowrap"], ["", "what"], [""], ["", "quiet"]]),
    (line, group) => {
      const repeats = group.count > group.reporters.size ? ` (${group.count} times since ${clock(group.first)})` : "";
      line.dataset.level = group.level;
      [clock(group.time), group.text + repeats, group.client, [...group.reporters].sort().join(", ")]
        .forEach((text, index) => write(line.children[index], text));
    });
}

$("events-filter").addEventListener("change", showEvents);
