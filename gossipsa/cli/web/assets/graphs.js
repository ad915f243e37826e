// Small graphs of the last hour, from the samples that the page's server records.
import { $, clock, duration, get, keepList, make, shape, write } from "./dom.js";

const WINDOW_S = 3600;
const SPAN_MIN_S = 60;
const GAP_S = 30; // Samples that are further apart are not connected: nothing is known about the time between.
const [WIDTH, HEIGHT] = [300, 60];
const GRAPHS = [
  { key: "gateways_up", title: "Gateways up" },
  { key: "clients", title: "Clients served" },
  { key: "unprotected", title: "Unprotected clients" },
  { key: "round_trip_ms", title: "Highest RTT", format: (ms) => `${ms.toFixed(1)} ms` },
];

let samples = [];
let gatewayMost = 1; // All gateways' graphs share one scale.

export async function loadHistory() {
  const news = await get(`history?after=${Math.floor(samples.at(-1)?.time ?? 0)}`).catch(() => []);
  if (!news.length) return;
  const oldest = news.at(-1).time - WINDOW_S;
  samples = [...samples.filter((each) => each.time >= oldest && each.time < news[0].time), ...news];
  gatewayMost = samples.reduce((most, each) => Math.max(most, ...Object.values(each.by_gateway)), 1);
  showGraphs();
}

const span = () => Math.max(SPAN_MIN_S, samples.at(-1).time - samples[0].time);
const xOf = (time) => +(WIDTH * (1 - (samples.at(-1).time - time) / span())).toFixed(1);

// Draws a step line with the area below it. A missing value leaves a gap.
function draw(picture, valueOf, most) {
  const runs = [];
  let previous = null;
  for (const sample of samples) {
    const value = valueOf(sample) ?? null;
    if (value !== null) {
      if (previous === null || sample.time - previous.time > GAP_S) runs.push([]);
      runs.at(-1).push([xOf(sample.time), (HEIGHT - 2 - (HEIGHT - 6) * value / most).toFixed(1)]);
    }
    previous = value === null ? null : sample;
  }
  const steps = runs.map((run) => `M${run[0][0] - 1},${run[0][1]}${run.map(([x, y]) => `H${x}V${y}`).join("")}`);
  const areas = steps.map((line, index) => `${line}V${HEIGHT}H${runs[index][0][0] - 1}Z`);
  picture.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
  picture.setAttribute("preserveAspectRatio", "none");
  picture.replaceChildren(shape("path", { d: areas.join(""), class: "area" }), shape("path", { d: steps.join(""), class: "line" }));
}

export function drawGatewayGraph(picture, name) {
  const drawn = String(samples.at(-1)?.time);
  if (picture.dataset.drawn === drawn) return;
  picture.dataset.drawn = drawn;
  draw(picture, (sample) => (Object.hasOwn(sample.by_gateway, name) ? sample.by_gateway[name] : null), gatewayMost);
}

function showGraphs() {
  const latest = samples.at(-1);
  keepList($("graphs"), GRAPHS, (graph) => graph.key, (graph) => {
    const figure = make("figure");
    const caption = make("figcaption", graph.title);
    caption.append(make("strong"));
    figure.append(caption, shape("svg", { class: "spark", "aria-hidden": true }), make("p", "", { className: "quiet" }));
    return figure;
  }, (figure, { key, format = String }) => {
    const [caption, picture, range] = figure.children;
    const values = samples.map((sample) => sample[key]).filter((value) => value !== null);
    write(caption.lastChild, latest[key] === null ? "–" : format(latest[key]));
    write(range, values.length ? `${format(Math.min(...values))} to ${format(Math.max(...values))}` : "no data");
    draw(picture, (sample) => sample[key], Math.max(...values, 0) || 1);
  });
  showStates();
  write($("history-from"), `${duration(span())} ago`);
}

// A strip that shows the health state over time.
function showStates() {
  const periods = [];
  for (const { time, state } of samples) {
    const last = periods.at(-1);
    const isAdjacent = last !== undefined && time - last.to <= GAP_S;
    if (isAdjacent) last.to = time;
    if (!isAdjacent || last.state !== state) periods.push({ state, from: time, to: time });
  }
  const describe = ({ state, from, to }) => `${state} from ${clock(from)} to ${clock(to)}`;
  $("states").setAttribute("aria-label", `Health: ${periods.slice(-10).map(describe).join("; ")}`);
  $("states").replaceChildren(...periods.map((period) => {
    const width = Math.max(1, xOf(period.to) - xOf(period.from));
    const bar = shape("rect", { x: xOf(period.to) - width, width, height: 1, class: period.state });
    bar.append(Object.assign(shape("title"), { textContent: describe(period) }));
    return bar;
  }));
}
