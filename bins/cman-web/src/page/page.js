// Draws the overview. All texts become text nodes, so nothing that a program chose is interpreted.
"use strict";

// Together with the age of the data, a change is visible within a second.
const PAUSE_MS = 400;
// A server that takes longer is down.
const PATIENCE_MS = 5000;
// The time line moves on after this time even if nothing happens.
const REDRAW_MS = 30000;
const DAY_MS = 24 * 3600 * 1000;
// More nodes get small names on the map, and the lists begin with, or only have, those with trouble.
const NODES_LARGE = 12;
const SVG = "http://www.w3.org/2000/svg";

const get = (id) => document.getElementById(id);
let shown = {};
let past = [];
let drawnAt = 0;

function add(parent, name, attributes = {}, text = "") {
  const space = parent instanceof SVGElement ? SVG : parent.namespaceURI;
  const child = document.createElementNS(name === "svg" ? SVG : space, name);
  for (const [key, value] of Object.entries(attributes)) child.setAttribute(key, value);
  child.textContent = text;
  return parent.appendChild(child);
}

function fill(parent, name, texts) {
  parent.replaceChildren();
  for (const text of texts) add(parent, name, {}, text);
}

// The time on the clock of the node, as in all texts of the daemon.
function time(ms, now) {
  const text = new Date(ms + now.utc_offset_s * 1000).toISOString();
  return `${text.slice(0, 10)} ${text.slice(11, 19)}`;
}

function drawNodes(now) {
  const rows = get("nodes");
  rows.replaceChildren();
  const { nodes } = now.overview;
  const isLost = (node) => nodes.length > NODES_LARGE && node.state !== "member";
  for (const node of [...nodes.filter(isLost), ...nodes.filter((node) => !isLost(node))]) {
    const row = add(rows, "tr");
    add(row, "td", { class: "name" }, node.name);
    add(add(row, "td"), "span", { class: `state ${node.state}` }, node.state_text);
    add(row, "td", { class: "since" }, node.since ? time(Date.parse(node.since), now) : "");
    if (node.reason) add(add(rows, "tr"), "td", { class: "reason faint", colspan: 3 }, node.reason);
  }
}

// Several links to a node lie side by side, at this distance from the first.
function drawPath(map, path, from, to, distance) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [dx, dy] = [((from.y - to.y) / length) * distance, ((to.x - from.x) / length) * distance];
  const state = !path.up ? "down" : path.loss > 12 ? "lossy" : "";
  const delay = path.latency_us === null ? "" : `${(path.latency_us / 1000).toFixed(1)} ms`;
  const text = !path.up ? "down" : path.loss ? `${delay} ${path.loss} % lost` : delay;
  const ends = { x1: from.x + dx, y1: from.y + dy, x2: to.x + dx, y2: to.y + dy };
  add(add(map, "line", { class: state, ...ends }), "title", {}, `link ${path.link}: ${text}`);
  const part = distance ? 0.7 : 0.45;
  return { text, x: from.x + (to.x - from.x) * part + dx, y: from.y + (to.y - from.y) * part + dy };
}

function drawMap(now) {
  const map = get("map");
  const nodes = now.overview.nodes;
  const others = nodes.filter((node) => node.id !== now.node);
  const own = nodes.find((node) => node.id === now.node);
  get("map-title").textContent = `Paths that ${own ? own.name : "this node"} measures`;
  map.replaceChildren();
  const isRoomy = others.length <= NODES_LARGE;
  map.setAttribute("class", isRoomy ? "" : "many");
  const centre = { x: 200, y: 150 };
  // No path is vertical, where texts would hide it.
  const first = others.length % 4 ? 0 : Math.PI / others.length;
  const places = others.map((node, index) => {
    const angle = first + (2 * Math.PI * index) / others.length;
    const [width, height] = isRoomy ? [145, 112] : [90, 90];
    return { node, angle, x: centre.x + width * Math.cos(angle), y: centre.y + height * Math.sin(angle) };
  });
  const measures = [];
  for (const place of places) {
    const paths = now.paths.filter((path) => path.node === place.node.id);
    paths.forEach((path, index) => measures.push(drawPath(map, path, centre, place, index * (isRoomy ? 10 : 2))));
  }
  if (isRoomy) for (const { text, x, y } of measures) add(map, "text", { class: "measure", x, y }, text);
  for (const { node, angle, x, y } of places) {
    const circle = add(map, "circle", { class: node.state, cx: x, cy: y, r: isRoomy ? 9 : 4 });
    add(circle, "title", {}, `${node.name}: ${node.state_text}`);
    if (isRoomy) {
      add(map, "text", { x, y: y + (y < centre.y ? -18 : 20) }, short(node.name, 18));
      continue;
    }
    const isLeft = Math.cos(angle) < 0;
    const turn = (angle * 180) / Math.PI + (isLeft ? 180 : 0);
    const name = add(map, "text", { transform: `translate(${x} ${y}) rotate(${turn})` }, short(node.name, 11));
    name.setAttribute("x", isLeft ? -8 : 8);
    name.style.textAnchor = isLeft ? "end" : "start";
  }
  if (!own) return;
  add(map, "circle", { class: own.state, cx: centre.x, cy: centre.y, r: isRoomy ? 12 : 6 });
  add(map, "text", { x: centre.x, y: centre.y + (isRoomy ? 24 : 14) }, short(own.name, 18));
}

function short(name, most) {
  const letters = Array.from(name);
  return letters.length > most ? `${letters.slice(0, most - 1).join("")}…` : name;
}

// The periods in which something had one value: `value` returns it after a change.
function periods(value, end) {
  const all = [];
  let last;
  for (const change of past) {
    const next = value(change, last);
    if (next === last) continue;
    if (all.length) all[all.length - 1].end = change.at_ms;
    all.push({ value: next, start: change.at_ms, end });
    last = next;
  }
  return all;
}

function drawTimeline(now) {
  const end = Date.now();
  const start = Math.max(end - DAY_MS, past.length ? Math.min(past[0].at_ms, end - 60000) : 0);
  const line = get("timeline");
  line.replaceChildren();
  const row = (label, bars) => {
    add(line, "span", {}, label);
    const svg = add(line, "svg", { viewBox: "0 0 1000 10", preserveAspectRatio: "none" });
    for (const bar of bars.filter((bar) => bar.end > start)) {
      const x = ((Math.max(bar.start, start) - start) / (end - start)) * 1000;
      const width = Math.max(((bar.end - start) / (end - start)) * 1000 - x, 2);
      add(add(svg, "rect", { class: bar.class, x, width, height: 10 }), "title", {}, bar.text);
    }
  };
  const quorum = periods((change) => change.quorate, end).filter((one) => one.value !== null);
  const since = (one) => `since ${time(one.start, now)}`;
  row("quorum", quorum.map((one) => ({
    ...one, class: one.value ? "yes" : "no", text: `${one.value ? "quorum" : "no quorum"} ${since(one)}`,
  })));
  const views = past.filter((change) => change.joined.length + change.left.length);
  row("views", views.map((view) => ({
    start: view.at_ms, end: view.at_ms + 1, class: "view", text: `new members ${time(view.at_ms, now)}`,
  })));
  const membership = (node) => {
    const isMember = (change, last) =>
      change.joined.includes(node.id) || (!change.left.includes(node.id) && last === true);
    const bars = periods(isMember, end).filter((one) => one.value);
    return bars.map((one) => ({ ...one, class: "yes", text: `member ${since(one)}` }));
  };
  const { nodes } = now.overview;
  const own = nodes.find((node) => node.id === now.node) || nodes[0];
  const usual = JSON.stringify(membership(own));
  const isShown = (node) => nodes.length <= NODES_LARGE || node === own || JSON.stringify(membership(node)) !== usual;
  for (const node of nodes.filter(isShown)) row(node.name, membership(node));
  const hidden = nodes.filter((node) => !isShown(node)).length;
  add(line, "span", { class: "faint" }, hidden ? `${hidden} others as ${own.name}` : "");
  const axis = add(line, "div", { class: "axis faint" });
  add(axis, "span", {}, time(start, now));
  add(axis, "span", {}, "now");
  drawnAt = end;
}

async function load(file) {
  // The address of the page may contain the password, which that of a request must not.
  const reply = await fetch(new URL(file, location.origin + location.pathname), { signal: AbortSignal.timeout(PATIENCE_MS) });
  if (!reply.ok) throw new Error(`${reply.status} ${reply.statusText}`);
  return reply.text();
}

function fail(text) {
  shown = {};
  get("head").className = "";
  get("summary").textContent = text;
  get("reason").textContent = "";
  get("main").className = "old";
  document.title = "? Cluster";
}

async function update() {
  const text = await load("now");
  const now = JSON.parse(text);
  if (now.error) return fail(now.error);
  const isNew = now.changed_at_ms !== shown.changed_at_ms;
  if (isNew) past = JSON.parse(await load("past"));
  if (isNew || Date.now() - drawnAt > REDRAW_MS) drawTimeline(now);
  if (text === shown.text) return;
  const { overview } = now;
  document.title = `${overview.health === "ok" ? "" : "! "}${overview.cluster}`;
  get("head").className = overview.health;
  get("summary").textContent = overview.summary;
  get("reason").textContent = overview.reason;
  get("main").className = "";
  get("main").hidden = false;
  const services = overview.services ? overview.services.join(", ") || "none" : "only root may list them";
  get("services").textContent = `Services: ${services}`;
  get("problems").hidden = !overview.troubles.length;
  fill(get("troubles"), "li", overview.troubles);
  fill(get("events"), "li", [...overview.events].reverse());
  drawNodes(now);
  drawMap(now);
  get("footer").textContent = "Times are those of the node that serves this page. It shows what this node knows.";
  shown = { text, changed_at_ms: now.changed_at_ms };
}

async function run() {
  // A page that nobody sees costs nothing.
  if (!document.hidden) await update().catch((error) => fail(`The page has no connection: ${error.message}`));
  setTimeout(run, PAUSE_MS);
}
run();
