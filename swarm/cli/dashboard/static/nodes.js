// The tab Nodes: the mesh at a glance, and one node in detail.

import { chart, latest, meshCurve, nodeCurve, sparkline, throughputCurve } from "./charts.js";
import { prepareRun, runCommand } from "./deploy.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { jobProgress } from "./jobs.js";
import { confirmThen, store } from "./store.js";
import {
  actionButton, argumentsOf, badge, button, choice, compare, empty, fact, isPresent, meter, orUnknown, search, table, topicError, waiting,
} from "./widgets.js";

const CARDS_MAX = 12;
const PIPS_MAX = 12;
const JOBS_MAX = 3;

const list = { search: "", layout: "", order: { title: "", sign: 1 } };

const link = (node) => `#/nodes/${node.id}`;
const slotsOf = (node) => (node.slots == null ? null : Math.ceil(node.slots));
const busyOf = (node) => (node.slots_free == null ? null : Math.max(0, slotsOf(node) - node.slots_free));
const shareOf = (used, total) => (total ? used / total : null);
const sum = (nodes, read) => nodes.reduce((total, node) => total + (read(node) ?? 0), 0);
const ownTags = (node) => (node.tags ?? []).filter((tag) => !/^(node|id)=/.test(tag));

export function wish([id]) {
  const node = store.view?.nodes.find((one) => one.id === id);
  return node?.is_sampled ? { topic: "node", node: id } : {};
}

export function view([id]) {
  if (!id) return overview();
  const node = store.view.nodes.find((one) => one.id === id);
  return node ? detail(node) : empty("The mesh has forgotten this node. ", h("a", { href: "#/nodes" }, "All nodes"));
}

function overview() {
  const { nodes, jobs } = store.view;
  const words = (node) => [node.name, node.address, node.host, node.arch, node.why_idle, ...ownTags(node), ...node.services];
  const layout = list.layout || (nodes.length > CARDS_MAX ? "table" : "cards");
  // In a long table, a node in trouble must not hide below the fold.
  const rank = (node) => (node.state === "left" ? 2 : Number(layout === "cards" || node.state === "alive"));
  const found = nodes
    .filter((node) => words(node).join(" ").toLowerCase().includes(list.search.toLowerCase()))
    .sort((a, b) => rank(a) - rank(b) || compare(a.name, b.name));
  return [
    tiles(nodes),
    jobs.length > 0 && h("section.card.active", { "aria-label": "Unfinished jobs" },
      jobs.slice(0, JOBS_MAX).map(jobProgress),
      jobs.length > JOBS_MAX && h("a.note", { href: "#/jobs" }, `${jobs.length - JOBS_MAX} more`)),
    h(".toolbar",
      h("h1", "Nodes"),
      h("span.muted.grow", census(nodes)),
      nodes.length > 1 && search(list, "Filter nodes"),
      choice("Layout", [["cards", "Cards"], ["table", "Table"]], layout, (value) => (list.layout = value))),
    !found.length ? empty("No node matches.")
      : layout === "cards" ? h(".nodes", found.map(card), nodes.length === 1 && invitation())
      : h(".dense", table(COLUMNS, found, { key: (node) => node.id, link, order: list.order })),
  ];
}

function census(nodes) {
  const words = { alive: "alive", suspect: "suspect", dead: "lost", left: "left" };
  return Object.entries(words)
    .map(([state, word]) => [nodes.filter((node) => node.state === state).length, word])
    .filter(([number]) => number)
    .map((pair) => pair.join(" "))
    .join(" · ");
}

function invitation() {
  return h(".card.invitation", { key: "invitation" },
    h("p", h("span.spinner"), "Listening for other nodes, 1 found."),
    h("p.muted", "To add a machine, run ", h("code", "swarm invite"), " on this node and ", h("code", "swarm join"), " there."));
}

function tiles(nodes) {
  const present = nodes.filter(isPresent);
  const slots = sum(present, slotsOf);
  const cores = sum(present, (node) => node.cores?.length);
  const [busy, done, cpu, memory] = [meshCurve("busy"), throughputCurve(), meshCurve("cpu", true), meshCurve("memory", true)];
  const [received, sent] = [meshCurve("received"), meshCurve("sent")];
  const tile = (title, value, note, lines, scale) =>
    h(".card.tile", h("h2", title), h("p", h("strong", orUnknown(value)), " ", h("span.muted", value && note)), sparkline(lines, scale));
  return h("section.tiles", { "aria-label": "The whole mesh" },
    tile("Busy slots", format.count(latest(busy)), `of ${slots}`, [{ curve: busy, colour: "blue" }], { top: slots || 1 }),
    tile("Throughput", format.decimal(latest(done)), "tasks/s", [{ curve: done, colour: "green" }]),
    tile("CPU", format.percent(latest(cpu)), `of ${format.counted(cores, "core")}`, [{ curve: cpu, colour: "amber" }], { top: 1 }),
    tile("Memory", format.percent(latest(memory)), "on average", [{ curve: memory, colour: "violet" }], { top: 1 }),
    tile("Network", format.rate(latest(received)), `in, ${format.rate(latest(sent))} out`,
      [{ curve: received, colour: "teal" }, { curve: sent, colour: "pink" }], { least: 1000 }));
}

const FAULTS = [
  ["disk_faults", "failing disk", "Its disk has damaged data. Run swarm fs check."],
  ["disk_full", "full disk", "It takes no more files or results. Free some space."],
  ["undervoltage", "undervoltage", "Its power supply was too weak within the last ten minutes."],
  ["throttled", "throttled", "Heat slowed its processor within the last ten minutes."],
];

const isPaused = (node) => node.state === "alive" && node.slots > 0 && !node.takes_tasks;

function heading(node) {
  return [
    h("span.dot", { class: `is-${isPaused(node) ? "paused" : node.state}` }),
    h("a.name", { href: link(node), title: node.name }, node.name),
    node.leader && isPresent(node) && badge("leader"),
    node.state !== "alive" && badge(node.state),
    isPaused(node) && badge("paused"),
    node.transfers_mode === "never" && h("span.badge.is-paused", "transfers paused"),
    ...FAULTS.map(([field, label, title]) => node[field] > 0 && h("span.badge.fault.is-failed", { title }, label)),
  ];
}

function activity(node) {
  if (!node.why_idle) return h("span.working", "Working");
  const isOrdinary = node.reason === "idle" || node.state === "left";
  const state = { suspect: "Does not answer", dead: "Stopped answering", left: "Left the mesh" }[node.state] ?? `Idle: ${node.why_idle}`;
  const text = isPresent(node) ? state : `${state} · last seen ${format.date(node.last_seen) ?? "?"} · swarm ${node.version ?? "?"}`;
  return h("span", { class: isOrdinary ? "muted" : node.state === "dead" ? "bad" : "warning", title: text }, text);
}

function slots(node, pipsMax = PIPS_MAX) {
  const [all, busy] = [slotsOf(node), busyOf(node)];
  if (busy == null) return orUnknown(null);
  const pips = Array.from({ length: all }, (_, slot) => h("i", { class: slot < busy && "on" }));
  return h("span.slots", { title: `${busy} of ${all} slots busy` },
    h("span", `${busy}/${all}`), all <= pipsMax ? h("span.pips", pips) : meter(shareOf(busy, all), "blue"));
}

function cores(node) {
  if (!node.cores) return null;
  const label = `Load of each core: ${node.cores.map(format.percent).join(", ")}`;
  return h("span.cores", { role: "img", "aria-label": label, title: label }, node.cores.map((share) => h("i", { share })));
}

function usage(used, total) {
  if (total == null) return null;
  return total ? `${format.bytes(used)} of ${format.bytes(total)}` : "none";
}

function battery(node, charging = ", charging") {
  if (node.battery != null) return `${node.battery}%${node.charging ? charging : ""}`;
  return node.charging || node.tags?.includes("power=mains") ? "on mains" : null;
}

function heat(node) {
  return node.temperature == null ? null : h("span", { class: node.temperature >= 80 && "bad" }, format.celsius(node.temperature));
}

function traffic(node) {
  return node.received_bytes_s == null ? null : `↓ ${format.rate(node.received_bytes_s)}  ↑ ${format.rate(node.sent_bytes_s) ?? "?"}`;
}

function credit(node) {
  return node.credit ? `${format.credit(node.credit.total)} points, recently ${format.credit(node.credit.recent)} a day` : null;
}

function services(node) {
  const names = [...node.services, ...(node.services_more ? [`${node.services_more} more`] : [])];
  return names.map((name) => h("span.chip", name));
}

function card(node) {
  const gauge = (label, used, total) => h(".gauge",
    h("span.muted", label), meter(shareOf(used, total), "violet"), h("span", orUnknown(usage(used, total))));
  return h("article.card.node", { key: node.id, class: !isPresent(node) && "gone", "aria-label": node.name },
    h("header", heading(node)),
    h("p.muted.line", [node.host !== node.name && node.host, node.address, node.arch, node.network].filter(Boolean).join(" · ")),
    h(".load",
      h("p", h("span.muted", "CPU "), h("strong", orUnknown(format.percent(node.cpu)))),
      sparkline([{ curve: nodeCurve(node, "cpu"), colour: isPresent(node) ? "amber" : "grey" }], { top: 1 }),
      cores(node)),
    isPresent(node) && [
      h(".gauge", h("span.muted", "Python"), h("span"), h("span", orUnknown(node.python))),
      gauge("Memory", node.memory_used, node.memory_total),
      gauge("Swap", node.swap_used, node.swap_total),
      h(".gauge", h("span.muted", "Network"), h("span"), h("span", orUnknown(traffic(node)))),
      h(".gauge", h("span.muted", "Stored"), h("span"), h("span", orUnknown(format.bytes(node.stored_bytes)))),
      h(".gauge", { title: credit(node) }, h("span.muted", "Credit"), h("span"), h("span", orUnknown(node.credit && `${format.credit(node.credit.total)} points`))),
      h("dl.facts", fact("Temperature", heat(node)), fact("Battery", battery(node)), fact("Uptime", format.duration(node.uptime_s))),
      node.services.length > 0 && h("p.chips", { "aria-label": "Services" }, services(node)),
    ],
    h("footer", activity(node), isPresent(node) && slots(node)));
}

const ifPresent = (cell) => (node) => isPresent(node) && orUnknown(cell(node));
const withMeter = (share) => share == null ? null : h("span.pair", meter(share, "violet"), format.percent(share));

const COLUMNS = [
  { title: "Node", sort: (node) => node.name, cell: (node) => [h("span.pair", heading(node)), node.why_idle && h("p.narrow", activity(node))] },
  { title: "Activity", class: "wide wraps", sort: (node) => node.why_idle, cell: activity },
  { title: "Slots", sort: busyOf, cell: ifPresent((node) => slots(node, 0)) },
  {
    title: "CPU",
    sort: (node) => node.cpu,
    cell: ifPresent((node) => node.cpu == null ? null : h("span.pair",
      sparkline([{ curve: nodeCurve(node, "cpu"), colour: "amber" }], { top: 1, most: 40 }), format.percent(node.cpu))),
  },
  { title: "Cores", class: "wide", cell: ifPresent(cores) },
  {
    title: "Memory",
    class: "wide",
    sort: (node) => shareOf(node.memory_used, node.memory_total),
    cell: ifPresent((node) => withMeter(shareOf(node.memory_used, node.memory_total))),
  },
  {
    title: "Swap",
    class: "wide number",
    sort: (node) => node.swap_used,
    cell: ifPresent((node) => (node.swap_total === 0 ? "none" : format.bytes(node.swap_used))),
  },
  { title: "Stored", class: "wide number", sort: (node) => node.stored_bytes, cell: ifPresent((node) => format.bytes(node.stored_bytes)) },
  { title: "Temp.", class: "wide number", sort: (node) => node.temperature, cell: ifPresent(heat) },
  { title: "Battery", class: "wide number", sort: (node) => node.battery, cell: ifPresent((node) => battery(node, "+")) },
  { title: "In", class: "wide number rate", sort: (node) => node.received_bytes_s, cell: ifPresent((node) => format.rate(node.received_bytes_s)) },
  { title: "Out", class: "wide number rate", sort: (node) => node.sent_bytes_s, cell: ifPresent((node) => format.rate(node.sent_bytes_s)) },
  { title: "Uptime", class: "wide number", sort: (node) => node.uptime_s, cell: ifPresent((node) => format.rough(node.uptime_s)) },
  {
    title: "Credit",
    class: "wide number",
    sort: (node) => node.credit?.total,
    cell: (node) => h("span", { title: credit(node) }, orUnknown(format.credit(node.credit?.total))),
  },
  { title: "Services", class: "wide cut", cell: services },
];

function detail(node) {
  const line = (series, colour, label) => ({ curve: nodeCurve(node, series), colour, label });
  const resources = Object.entries(node.resources ?? {}).map(([name, all]) => `${name}: ${node.resources_free?.[name] ?? "?"} of ${all} free`);
  return [
    h("a.back", { href: "#/nodes" }, "Nodes"),
    h(".toolbar",
      h("h1.pair", heading(node)),
      h("span.grow", activity(node)),
      !store.readOnly && isPresent(node) && [
        // Both stay in their places, so that a second click cannot undo the first.
        actionButton("Pause", "pause", { node: node.id }, { disabled: node.mode === "never" }),
        actionButton("Resume", "resume", { node: node.id }, { disabled: node.mode ? node.mode !== "never" : node.takes_tasks }), // it lifts no rule
        node.transfers_mode === "never" && actionButton("Resume transfers", "resume", { node: node.id, network: true }),
        button("Run a command", () => prepareRun(node)),
      ]),
    isPresent(node) && !node.is_sampled && h("p.banner",
      "This node sends no samples: it cannot be reached from the dashboard. These values come from gossip."),
    h("dl.card.facts.sheet",
      fact("Host", node.host), fact("Address", node.address), fact("Slots busy", slots(node)), fact("Cores", cores(node)),
      fact("Load average", format.decimal(node.load)), fact("Speed", format.decimal(node.speed)),
      fact("Memory", usage(node.memory_used, node.memory_total)), fact("Swap", usage(node.swap_used, node.swap_total)),
      fact("Stored", format.bytes(node.stored_bytes)),
      fact("Temperature", heat(node)), fact("Battery", battery(node)), fact("Network", node.network),
      fact("Uptime", format.duration(node.uptime_s)), fact("Node running for", format.duration(node.node_uptime_s)),
      fact("Clock", format.clock(node.time)), fact("Kernel", node.kernel), fact("Architecture", node.arch),
      fact("Python", node.python), fact("swarm", node.version), fact("ID", h("code", node.id.slice(0, 8))),
      fact("Tags", ownTags(node).length ? ownTags(node).map((tag) => h("span.chip", tag)) : "none"),
      node.record?.valid + node.record?.invalid > 0
        && fact("Checked results", `${node.record.valid} valid, ${node.record.invalid} wrong (${node.record.standing})`),
      fact("Credit", credit(node)),
      fact("Services", node.services.length ? services(node) : "none"),
      resources.length > 0 && fact("Resources", resources.join(", "))),
    node.is_sampled && store.topic?.work && h("section", { key: "tasks", "aria-label": "Tasks" }, h(".toolbar", h("h2", "Tasks")), tasks(store.topic.work)),
    h(".charts",
      chart("CPU", [line("cpu", "amber")], format.percent, { top: 1 }),
      chart("Busy slots", [line("busy", "blue")], format.decimal, { top: slotsOf(node) || 1 }),
      chart("Memory", [line("memory", "violet", "used"), ...(node.swap_total ? [line("swap", "grey", "swap")] : [])], format.percent, { top: 1 }),
      chart("Network", [line("received", "teal", "in"), line("sent", "pink", "out")], format.rate, { least: 1000 }),
      chart("Temperature", [line("temperature", "red")], format.celsius, { top: 100 }),
      chart("Battery", [line("battery", "green")], (level) => format.percent(level && level / 100), { top: 100 })),
    node.is_sampled && [h(".toolbar", h("h2", "Busiest processes")), topicError(), processes(node)],
  ];
}

function tasks(work) {
  if (!work.tasks.length) return h("p.note", work.problem ? `Unknown: ${work.problem}.` : "This node has no tasks.");
  const page = (row) => `#/jobs/${row.job}/task/${row.task}`;
  const columns = [
    { title: "Task", class: "cut", cell: (row) => h("a", { href: page(row) }, format.taskName(row)) },
    { title: "Arguments", class: "wide cut main", cell: argumentsOf },
    { title: "Job", class: "wide", cell: (row) => h("code", row.job.slice(0, 8)) },
    { title: "State", cell: (row) => badge(row.state) },
    { title: "Time", class: "number", cell: (row) => format.duration(row.running_s) },
  ];
  return table(columns, work.tasks, { key: (row) => `${row.job}/${row.task}`, link: page });
}

function processes(node) {
  if (!store.topic) return waiting();
  if (!store.topic.processes) return empty("Unknown: this node cannot list its processes, or runs no tasks.");
  const stop = (row) => confirmThen(`Run "kill ${row.pid}" on ${node.name} to stop ${row.name}?`, "Stop process",
    () => runCommand(node, `kill ${Number(row.pid)}`));
  const columns = [
    { title: "PID", class: "wide", cell: (row) => row.pid },
    { title: "Command", class: "cut", cell: (row) => row.name },
    { title: "User", cell: (row) => orUnknown(row.user) },
    { title: "CPU", class: "number", cell: (row) => format.percent(row.cpu) },
    { title: "Memory", class: "wide number", cell: (row) => format.bytes(row.memory) },
    { title: "", class: "number", cell: (row) => !store.readOnly && button("Stop", () => stop(row), { class: "small", "aria-label": `Stop ${row.name}` }) },
  ];
  return table(columns, store.topic.processes, { key: (row) => row.pid });
}
