// Draws the overview. All texts become text nodes, so nothing that a program chose is interpreted.
"use strict";

// Together with the age of the data, a change is visible within a second.
const PAUSE_MS = 400;
// A page in the background only has to keep its title true.
const HIDDEN_PAUSE_MS = 3000;
// Older data is greyed out, as when a phone wakes up.
const FRESH_MS = 5000;
// Further outages are only counted.
const OUTAGES_LISTED = 30;
// A server that takes longer is down.
const PATIENCE_MS = 5000;
// The time line moves on after this time even if nothing happens.
const REDRAW_MS = 30000;
const DAY_MS = 24 * 3600 * 1000;
// More nodes get small names on the map, and the time line only has those with trouble.
const NODES_LARGE = 12;
// With more nodes, the map has no lines between the others, and the list begins with the absent ones.
const NODES_MESHED = 6;
// The distances of the ticks on the time line, in minutes, and the width that one needs.
const TICK_MINUTES = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720];
const TICK_PIXELS = 70;
// The room that one letter of a node name needs on a bar of the time line.
const LETTER_PIXELS = 8;
// Other states of a service are marked as faults.
const SERVICE_STYLES = { running: "member", starting: "changing", stopping: "changing", stopped: "unreachable", unknown: "unreachable" };
const BAR_STYLES = { running: "yes", down: "no", planned: "away", stopped: "away" };
const SVG = "http://www.w3.org/2000/svg";

const get = (id) => document.getElementById(id);
let shown = {};
let past = [];
let histories = new Map();
let drawnAt = 0;
// When the data on the page was read: by the browser's clock, and as a text of the node's clock.
let lastRead = null;
let drafts = [];

function add(parent, name, attributes = {}, text = "") {
  const space = parent instanceof SVGElement ? SVG : parent.namespaceURI;
  const child = document.createElementNS(name === "svg" ? SVG : space, name);
  for (const [key, value] of Object.entries(attributes)) child.setAttribute(key, value);
  child.textContent = text;
  return parent.appendChild(child);
}

// Appends a text of the daemon, which has commands between backticks.
function write(parent, text) {
  text.split(/`([^`]*)`/).forEach((part, index) => (index % 2 ? add(parent, "code", {}, part) : parent.append(part)));
}

// Returns an empty copy of an element. `publish` then changes only what differs, so that selected
// text stays selected.
function draft(id) {
  const copy = get(id).cloneNode(false);
  drafts.push([get(id), copy]);
  return copy;
}

function publish() {
  for (const [old, fresh] of drafts.splice(0)) patchChildren(old, fresh);
}

function patchChildren(old, fresh) {
  const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
  freshes.forEach((child, index) => {
    const former = olds[index];
    if (!former) old.append(child);
    else if (former.cloneNode(false).isEqualNode(child.cloneNode(false))) patchChildren(former, child);
    else former.replaceWith(child);
  });
  olds.slice(freshes.length).forEach((child) => child.remove());
}

function empty(id) {
  get(id).replaceChildren();
  return get(id);
}

// The time on the clock of the node, as in all texts of the daemon.
function time(ms, now) {
  const text = new Date(ms + now.utc_offset_s * 1000).toISOString();
  return `${text.slice(0, 10)} ${text.slice(11, 19)}`;
}

function duration(ms) {
  if (ms < 10) return "a moment";
  if (ms < 1000) return `${ms} ms`;
  if (ms < 10000) return `${Number((ms / 1000).toFixed(1))} s`;
  const seconds = Math.round(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  return `${Math.floor(seconds / 3600)} h ${Math.floor(seconds / 60) % 60} min`;
}

// Marks a problem or a service whose wait ends by itself. Each update brings the time that is left.
function drawCountdown(parent, { ends_by_itself, ends_in_ms }) {
  if (!ends_by_itself) return;
  const text = ends_in_ms ? `${duration(Math.ceil(ends_in_ms / 1000) * 1000)} left` : "in progress";
  add(parent, "span", { class: "countdown" }, text);
}

// A dead node stays a member until the others have removed it.
function isReachable(node, now) {
  const isSilence = (problem) => ["node-silent", "node-late"].includes(problem.code) && problem.node === node.name;
  return node.state === "member" && !now.overview.problems.some(isSilence);
}

// Without quorum it is this node that is in trouble, and the nodes that it has lost may be healthy.
function look(node, now) {
  const isMember = isReachable(node, now);
  if (now.overview.quorate) return { style: !isMember ? "lost" : node.drained ? "drained" : "member", text: node.state_text };
  if (isMember || node.id === now.node) return { style: "lost", text: "no quorum" };
  return node.state === "disallowed" ? { style: "lost", text: node.state_text } : { style: "unreachable", text: "unreachable" };
}

// The page of another node, if that is open to the network on the same port as this one.
function pageOf(node, now) {
  const [address] = now.details[node.id].addresses;
  if (node.id === now.node || !address || /^(localhost|127\.[\d.]+|\[::1\])$/.test(location.hostname)) return null;
  const url = new URL(location.origin + location.pathname);
  const byName = now.overview.nodes.some((one) => one.name === location.hostname);
  url.hostname = byName ? node.name : address.includes(":") ? `[${address}]` : address;
  return url.href;
}

function drawNode(rows, node, now) {
  const row = add(rows, "tr", { class: "node" });
  const [name, href] = [add(row, "td", { class: "name" }), pageOf(node, now)];
  add(name, href ? "a" : "span", href ? { href } : {}, node.name);
  if (node.id === now.node) add(name, "span", { class: "faint" }, " (this node)");
  const { style, text } = look(node, now);
  add(add(row, "td"), "span", { class: `state ${style}` }, text);
  const details = now.details[node.id];
  const guard = details.guard_ms === null ? "none" : `ready (${Math.ceil(details.guard_ms / 1000)} s)`;
  for (const [label, value] of Object.entries({
    // The time belongs to the node's membership, and not to a lack of quorum.
    since: text === node.state_text ? node.since && time(Date.parse(node.since), now) : null,
    address: details.addresses.join(", "),
    votes: details.votes,
    release: details.release,
    fencing: details.fencing === "running" ? "being fenced" : details.fencing,
    guard: isReachable(node, now) ? guard : null,
  })) add(row, "td", { "data-label": label }, value ?? "");
  if (node.reason) write(add(add(rows, "tr"), "td", { class: "reason faint", colspan: 8 }), node.reason);
}

function drawArbiter(rows, arbiter) {
  const row = add(rows, "tr", { class: "node" });
  add(row, "td", { class: "name" }, arbiter.kind);
  add(add(row, "td"), "span", { class: `state ${arbiter.ready ? "member" : "lost"}` }, arbiter.state_text);
  for (const [label, value] of Object.entries({ since: "", address: arbiter.location, votes: arbiter.votes })) {
    add(row, "td", { "data-label": label, colspan: label === "votes" ? 4 : 1 }, value ?? "");
  }
}

function drawTroubles(troubles) {
  get("problems").hidden = !troubles.length;
  const list = draft("troubles");
  for (const problem of troubles) {
    const { severity, text, code } = problem;
    const item = add(list, "li", { class: severity === "critical" ? "urgent" : "" });
    write(item, text);
    drawCountdown(item, problem);
    add(item, "span", { class: "faint" }, `[${code}]`);
  }
}

function drawNodes(now) {
  const rows = draft("nodes");
  const { nodes } = now.overview;
  const isLost = (node) => nodes.length > NODES_MESHED && node.state !== "member";
  for (const node of [...nodes.filter(isLost), ...nodes.filter((node) => !isLost(node))]) drawNode(rows, node, now);
  if (now.overview.arbiter) drawArbiter(rows, now.overview.arbiter);
}

function drawServices(services, now) {
  get("managed").hidden = !services.length;
  const rows = draft("managed-rows");
  for (const service of services) {
    const row = add(rows, "tr", { class: "node" });
    add(row, "td", { class: "name" }, service.name);
    const style = SERVICE_STYLES[service.state] ?? "";
    const state = add(row, "td");
    add(state, "span", { class: `state ${style}` }, service.state);
    drawCountdown(state, service);
    add(row, "td", { "data-label": "node" }, service.node ?? "");
    const present = histories.get(service.name)?.at(-1);
    // An outage is recorded only once the node that has fallen silent is removed.
    const isCurrent = present && (present.state === "running") === (service.state === "running");
    add(row, "td", { "data-label": "since" }, isCurrent ? time(Date.parse(present.since), now) : "");
    // Only a service that is running has a standby.
    const isRunning = service.state === "running";
    const standby = isRunning ? service.standby.join(", ") || "none" : "";
    add(row, "td", { "data-label": "standby", class: isRunning && !service.standby.length ? "lacking" : "" }, standby);
    add(row, "td", { "data-label": "resources" }, service.resources.join(", "));
    if (service.copies) drawCopies(rows, service.copies);
    if (service.reason) write(add(add(rows, "tr"), "td", { class: "reason", colspan: 6 }), service.reason);
  }
}

// The two copies of a service that uses DRBD.
function drawCopies(rows, copies) {
  const cell = add(add(rows, "tr"), "td", { class: "reason copies", colspan: 6 });
  for (const { node, state, text, synced_percent } of copies) {
    const copy = add(cell, "span", { class: state === "current" ? "" : "lacking" }, `data on ${node}: ${text}`);
    if (synced_percent !== null) add(copy, "progress", { max: 100, value: synced_percent });
  }
}

// Each time that a service was not running, the latest first.
function drawOutages(now) {
  const outages = [...histories]
    .flatMap(([service, all]) => all.map((period, index) => ({ ...period, service, next: all[index + 1] })))
    .filter((period) => !["running", "unknown"].includes(period.state))
    .sort((one, other) => Date.parse(other.since) - Date.parse(one.since));
  get("outages").hidden = !outages.length;
  const rows = draft("outage-rows");
  for (const { service, state, since, length_ms, node, next, cause } of outages.slice(0, OUTAGES_LISTED)) {
    const row = add(rows, "tr", { class: "node" });
    add(row, "td", { class: "name" }, service);
    add(row, "td", {}, time(Date.parse(since), now));
    // This node may have stopped recording before the service was back.
    const bound = next?.state === "unknown" ? "at least " : "";
    add(row, "td", { "data-label": "length" }, length_ms === null ? "ongoing" : bound + duration(length_ms));
    add(row, "td", { "data-label": "node" }, [...new Set([node, next?.node])].filter(Boolean).join(" → "));
    write(add(row, "td", { "data-label": "cause" }), state === "down" ? cause : `planned: ${cause ?? "an operator stopped it"}`);
  }
  const omitted = outages.length - OUTAGES_LISTED;
  if (omitted > 0) write(add(add(rows, "tr"), "td", { class: "faint", colspan: 5 }), `${omitted} earlier ones: see \`cman why SERVICE\``);
}

// Each event begins with its date and time.
function drawEvents(events) {
  const list = draft("events");
  for (const event of [...events].reverse()) {
    const item = add(list, "li");
    add(item, "time", {}, event.slice(0, 19));
    write(add(item, "span"), event.slice(20));
  }
}

// Several links to a node lie side by side, at this distance from the first.
function drawPath(map, path, from, to, distance) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [dx, dy] = [((from.y - to.y) / length) * distance, ((to.x - from.x) / length) * distance];
  const state = !path.up ? "down" : path.loss > 12 ? "lossy" : "";
  const delay = (path.latency_us ?? null) === null ? "" : `${(path.latency_us / 1000).toFixed(1)} ms`;
  const text = !path.up ? "down" : path.loss ? `${delay} ${path.loss} % lost` : delay;
  const ends = { x1: from.x + dx, y1: from.y + dy, x2: to.x + dx, y2: to.y + dy };
  add(add(map, "line", { class: state, ...ends }), "title", {}, `link ${path.link}: ${text}`);
  const part = distance ? 0.75 : 0.45;
  return { text, x: from.x + (to.x - from.x) * part + dx, y: from.y + (to.y - from.y) * part + dy };
}

// Few nodes stand in a ring, with this node at the top. Many surround it.
function placeNodes(now) {
  const { nodes } = now.overview;
  const own = nodes.filter((node) => node.id === now.node);
  const others = nodes.filter((node) => node.id !== now.node);
  const isRing = nodes.length <= NODES_MESHED;
  const ring = isRing ? [...own, ...others] : others;
  const [width, height] = nodes.length > NODES_LARGE ? [80, 80] : [150, ring.length === 3 ? 125 : 95];
  const centre = { x: 200, y: ring.length === 3 ? 160 : 130 };
  const places = ring.map((node, index) => {
    const angle = (2 * Math.PI * index) / ring.length - (ring.length === 2 ? Math.PI : Math.PI / 2);
    return { node, angle, x: centre.x + width * Math.cos(angle), y: centre.y + height * Math.sin(angle) };
  });
  return isRing ? places : [...own.map((node) => ({ node, angle: null, ...centre })), ...places];
}

function drawPlace(map, { node, angle, x, y }, now, isRoomy) {
  const { style, text } = look(node, now);
  add(add(map, "circle", { class: style, cx: x, cy: y, r: isRoomy ? 11 : 4 }), "title", {}, `${node.name}: ${text}`);
  if (isRoomy || angle === null) return add(map, "text", { x, y: y + (y < 120 ? -22 : 24) }, short(node.name, 14));
  const isLeft = Math.cos(angle) < 0;
  const turn = (angle * 180) / Math.PI + (isLeft ? 180 : 0);
  const name = add(map, "text", { transform: `translate(${x} ${y}) rotate(${turn})`, x: isLeft ? -8 : 8 }, short(node.name, 9));
  name.style.textAnchor = isLeft ? "end" : "start";
}

function drawMap(now, ownName) {
  const map = empty("map");
  const places = placeNodes(now);
  const isRoomy = places.length <= NODES_LARGE;
  map.setAttribute("class", isRoomy ? "" : "many");
  const own = places.find((place) => place.node.id === now.node);
  const others = places.filter((place) => place !== own);
  const members = places.length <= NODES_MESHED ? others.filter((place) => place.node.state === "member") : [];
  members.forEach((from, index) => members.slice(index + 1).forEach((to) => {
    add(map, "line", { class: "unmeasured", x1: from.x, y1: from.y, x2: to.x, y2: to.y });
  }));
  const measures = [];
  for (const place of own ? others : []) {
    const measured = now.paths.filter((path) => path.node === place.node.id);
    const paths = measured.length || place.node.state === "member" ? measured : [{ link: 0, up: false }];
    paths.forEach((path, index) => measures.push(drawPath(map, path, own, place, index * (isRoomy ? 10 : 2))));
  }
  if (isRoomy) for (const { text, x, y } of measures) add(map, "text", { class: "measure", x, y }, text);
  for (const place of places) drawPlace(map, place, now, isRoomy);
  get("map-title").textContent = `Network paths from ${ownName}`;
  get("map-note").textContent = members.length > 1 ? "Thin lines are paths between the other nodes. Their own pages show the measurements." : "";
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

// The periods of a node. This node records nothing while its daemon does not run.
function membership(node, ownId, end) {
  const members = new Set();
  // A node that was added later, or has replaced another one, was not down before.
  let hasJoined = false;
  const state = (change) => {
    hasJoined ||= change.joined.includes(node.id);
    change.joined.forEach((id) => members.add(id));
    change.left.forEach((id) => members.delete(id));
    if (!members.has(ownId) || !hasJoined) return null;
    if (change.quorate) return members.has(node.id) ? "yes" : "no";
    return members.has(node.id) ? "no" : "away";
  };
  return periods(state, end);
}

function serviceBar({ state, since, length_ms, node, text }, end) {
  const start = Date.parse(since);
  return { value: BAR_STYLES[state], start, end: length_ms === null ? end : start + length_ms, node: state === "running" && node, text };
}

// Round times on the clock of the node.
function ticks(start, end, width, now) {
  const fits = (minutes) => (minutes * 60000 * width) / (end - start) >= TICK_PIXELS;
  const step = (TICK_MINUTES.find(fits) ?? TICK_MINUTES.at(-1)) * 60000;
  const offset = now.utc_offset_s * 1000;
  const all = [];
  for (let at = Math.ceil((start + offset) / step) * step - offset; at < end; at += step) all.push(at);
  return all;
}

function drawTimeline(now) {
  const end = now.at_ms;
  const start = Math.max(end - DAY_MS, past.length ? Math.min(past[0].at_ms, end - 120000) : 0);
  const line = empty("timeline");
  const part = (at) => (Math.max(at, start) - start) / (end - start);
  const pixels = line.clientWidth * 0.8;
  const marks = ticks(start, end, pixels, now);
  const row = (label, bars, words, style = "") => {
    add(line, "span", { class: style }, label);
    const svg = add(line, "svg");
    // Short troubles are drawn last and wider than they are, so that they stay visible.
    const visible = bars.filter((bar) => bar.value && bar.end > start);
    for (const bar of visible.sort((one, other) => (other.value === "yes") - (one.value === "yes"))) {
      const width = Math.max((part(bar.end) - part(bar.start)) * 100, 0.3);
      const x = `${Math.min(part(bar.start) * 100, 100 - width)}%`;
      const title = `${time(bar.start, now)}: ${bar.text ?? words[bar.value]}`;
      add(add(svg, "rect", { class: bar.value, x, width: `${width}%`, height: "100%" }), "title", {}, title);
      const letters = (width / 100) * pixels / LETTER_PIXELS;
      if (bar.node && bar.node.length < letters) add(svg, "text", { x, dx: 6, y: 13 }, bar.node);
    }
    for (const at of marks) add(svg, "rect", { class: "tick", x: `${part(at) * 100}%`, width: 1, height: "100%" });
  };
  for (const [service, all] of histories) row(service, all.map((period) => serviceBar(period, end)), {}, "service");
  const quorum = (change) => (change.quorate === null ? null : change.quorate ? "yes" : "no");
  row("quorum", periods(quorum, end), { yes: "quorum", no: "no quorum" });
  const { nodes } = now.overview;
  const own = nodes.find((node) => node.id === now.node) || nodes[0];
  const barsOf = (node) => membership(node, own.id, end);
  const usual = JSON.stringify(barsOf(own));
  const listed = nodes.filter((node) => nodes.length <= NODES_LARGE || node === own || JSON.stringify(barsOf(node)) !== usual);
  for (const node of listed) row(node.name, barsOf(node), { yes: "member", no: "absent or without quorum", away: "unreachable" });
  const hidden = nodes.length - listed.length;
  add(line, "span", { class: "faint" }, hidden ? `${hidden} more, like ${own.name}` : "");
  const axis = add(line, "div", { class: "axis faint" });
  for (const at of marks.filter((at) => (1 - part(at)) * axis.clientWidth > TICK_PIXELS / 2)) {
    add(axis, "span", {}, time(at, now).slice(11, 16)).style.left = `${part(at) * 100}%`;
  }
  drawnAt = Date.now();
}

async function load(file) {
  // The address of the page may contain the password, which that of a request must not.
  const reply = await fetch(new URL(file, location.origin + location.pathname), { signal: AbortSignal.timeout(PATIENCE_MS) });
  if (!reply.ok) throw new Error(`${reply.status} ${reply.statusText}`);
  return reply.text();
}

function drawHead(style, verdict, explanation, reason) {
  document.documentElement.className = style;
  write(draft("verdict"), verdict);
  write(draft("explanation"), explanation);
  write(draft("reason"), reason);
  publish();
  document.title = `${verdict}: ${get("viewer").textContent || "cluster"}`;
}

// What is below the heading is out of date then.
function fail(verdict, explanation, reason) {
  shown = {};
  const age = lastRead ? ` The data below is from ${lastRead.text}, ${duration(1000 * Math.ceil((Date.now() - lastRead.at) / 1000))} ago.` : "";
  drawHead("unknown", verdict, explanation + age, reason);
  get("main").className = "old";
}

async function update() {
  const now = JSON.parse(await load("now"));
  const text = JSON.stringify({ ...now, at_ms: 0 });
  if (now.error) return fail("NO DAEMON", "cman is not responding on this node. The other nodes may be fine. On this node, run `systemctl status cman`.", now.error);
  now.overview.nodes.sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));
  const isNew = now.revision !== shown.revision;
  if (isNew) {
    const loaded = await Promise.all([load("past"), load("history")]).catch(() => null);
    // The daemon or the server has just ended, and the next round will tell which.
    if (!loaded) return;
    past = JSON.parse(loaded[0]);
    histories = new Map(Object.entries(JSON.parse(loaded[1])));
    drawOutages(now);
  }
  lastRead = { at: Date.now(), text: time(now.at_ms, now) };
  get("main").hidden = false;
  if (isNew || Date.now() - drawnAt > REDRAW_MS) drawTimeline(now);
  if (text === shown.text) return;
  const { overview } = now;
  const ownName = overview.nodes.find((node) => node.id === now.node)?.name ?? "this node";
  draft("viewer").append(`Cluster ${overview.cluster}, as ${ownName} sees it`);
  get("main").className = "";
  // Only root may list them.
  get("groups").hidden = !overview.services?.length;
  draft("groups").append(`Groups: ${overview.services?.join(", ")}`);
  drawTroubles(now.troubles);
  drawEvents(overview.events);
  drawNodes(now);
  drawServices(overview.managed_services ?? [], now);
  drawMap(now, ownName);
  draft("footer").append(`Times are in the time zone of ${ownName}. This page is read-only.`);
  drawHead(overview.health, now.verdict, now.explanation, overview.reason);
  shown = { text, revision: now.revision };
}

async function run() {
  if (lastRead && shown.text && Date.now() - lastRead.at > FRESH_MS && !document.hidden) fail("UPDATING", "This page has been asleep.", "");
  const lost = (error) => fail("NO CONNECTION", "Your browser cannot reach this node. Try the page of another node.", error.message);
  await update().catch(lost);
  await new Promise((wake) => {
    setTimeout(wake, document.hidden ? HIDDEN_PAUSE_MS : PAUSE_MS);
    document.onvisibilitychange = wake;
  });
  run();
}
// The number of ticks depends on the width.
addEventListener("resize", () => (drawnAt = 0));
run();
