// One job: its progress, its groups of tasks, and a panel. Routes: ID, ID/PANEL and ID/task/INDEX.

import { h } from "./dom.js";
import * as format from "./format.js";
import { jobLink, jobName, timeLeft } from "./jobs.js";
import { act, change, confirmThen, request, store, url } from "./store.js";
import {
  argumentsOf, badge, button, choice, empty, fact, moreThan, progress, search, table, terminal, topicError, waiting,
} from "./widgets.js";

const PANELS = { timeline: "Timeline", graph: "Graph", tasks: "Tasks", logs: "Logs", results: "Results" };
const TASK_STATES = ["running", "waiting", "done", "failed"];
const GROUPS_MAX = 8;
const ERROR_SIZE_MAX = 160;
const CARD_BORDERS = 2;

let page = { job: "" };
const shortened = (text) => (text.length > ERROR_SIZE_MAX ? `${text.slice(0, ERROR_SIZE_MAX)}…` : text);
const isActive = (job) => job.state === "running" || job.state === "suspended";

export function wish([job, panel = "timeline", task]) {
  if (page.job !== job) page = { job, search: "", state: "", part: "", log: { search: "" }, stack: null, allGroups: false, results: { search: "" } };
  if (panel === "task") return { topic: "job", job, task: Number(task) || 0 };
  const main = document.querySelector("main");
  const width = Math.floor(main ? main.clientWidth - 2 * parseFloat(getComputedStyle(main).paddingLeft) : innerWidth) - CARD_BORDERS;
  const more = { timeline: { width }, tasks: { search: page.search, state: page.state }, logs: page.log };
  return { topic: "job", job, panel, part: page.part, ...more[panel] };
}

/** Return the job with its newest counts. Those of the view come every second, also when the job is large. */
function newest(id) {
  const detailed = store.topic?.job;
  const live = store.view.jobs.find((row) => row.job === (detailed?.job ?? id));
  if (!detailed) return live && { ...live, groups: [] };
  const isNewer = live && isActive(detailed) && live.wall_s > detailed.wall_s + 1;
  return { ...detailed, ...(isNewer && live), left_s: live?.left_s ?? (isNewer ? null : detailed.left_s) };
}

export function view([id, panel = "timeline", task]) {
  const job = newest(id);
  const failures = store.topic?.failures ?? [];
  const back = job?.parent ? h("a.back", { href: `#/jobs/${job.parent}` }, "The job that started it") : h("a.back", { href: "#/jobs" }, "Jobs");
  if (!job) return [back, topicError() || waiting()];
  const tab = ([name, label]) => h("a", { href: `${jobLink(job)}/${name}`, "aria-current": (name === panel || `${panel}s` === name) && "page" }, label);
  const isHere = panel === "task" ? store.topic?.task?.task === Number(task) : store.topic?.panel === panel;
  const draw = { timeline: plot, graph: plot, tasks: taskList, logs: searchedLog, results, task: taskDetail }[panel];
  return [
    back,
    h(".toolbar",
      h("h1.line", { title: job.name }, jobName(job)), badge(job.state),
      h("span.muted.grow", h("code", { title: job.job }, job.job.slice(0, 8)), job.submitter && !job.parent && h("span.wide", ` by ${job.submitter}`)),
      !store.readOnly && actions(job)),
    topicError(),
    h("section.card.summary", { class: job.groups.length > 1 && "split" }, totals(job), job.groups.length > 1 && groups(job)),
    panel !== "task" && failures.length > 0 && h(".stack", failures.map((row, index) => failure(row, index === 0 && panel === "timeline"))),
    expiredWork(job),
    h("nav.tabs", { key: "panels", "aria-label": "Panels" }, Object.entries(PANELS).map(tab)),
    ["timeline", "graph", "tasks"].includes(panel) && partPicker(),
    h("section", { key: `${panel}/${task}`, "aria-label": PANELS[panel], "aria-busy": String(!isHere) }, isHere && draw ? draw(job) : !store.topic?.error && waiting()),
  ];
}

/** What is left of the tasks of a script after their job has expired. */
function expiredWork(job) {
  return job.sessions && job.work?.jobs.length === 0 && h(".stack",
    job.work.failures.map((row) => h("p.card.failure", h("strong", format.taskName(row)), ` failed: ${row.error}`)),
    h("p.note", "The list of the script's tasks has expired; the counts and the first failures remain."));
}

function partPicker() {
  const { parts = [], part } = store.topic ?? {};
  const onchange = change((event) => (page.part = event.target.value));
  return parts.length > 1 && h(".toolbar", h("select", { "aria-label": "Part of the script's work", value: part, onchange },
    parts.map((row, index) => h("option", { key: row.job, value: row.job }, `${index + 1}. ${jobName(row)}, ${format.counted(row.tasks.total, "task")}`))));
}

function actions(job) {
  const own = job.own_tasks ?? job.tasks;
  const fields = { job: job.job };
  const cancel = () => confirmThen(`Cancel ${jobName(job)}? Its running tasks are killed.`, "Cancel job", () => act("cancel", fields));
  const retry = async (event) => {
    const pressed = event.currentTarget;
    pressed.disabled = true; // a second click would start a second job
    const answer = await act("retry", fields);
    pressed.disabled = false;
    if (answer) location.hash = jobLink(answer);
  };
  return h("span.pair",
    job.state === "running" && button("Suspend", () => act("suspend", fields)),
    job.state === "suspended" && button("Continue", () => act("continue", fields), { class: "primary" }),
    isActive(job) && button("Cancel", cancel, { class: "danger" }),
    !isActive(job) && own.done < own.total && button("Retry", retry, { class: "primary" }));
}

function totals(job) {
  const { total, done, failed, running, is_total_unknown: isOpen } = job.tasks;
  const unit = job.chunks ? "item" : "task";
  const rest = Math.max(0, total - done - failed - running);
  const times = [job.wall_s != null && `${isActive(job) ? "" : "took "}${format.duration(job.wall_s)}`, timeLeft(job)];
  return h(".totals",
    h("p.pair",
      h("strong.large", isOpen ? format.count(done) : `${Math.floor((100 * done) / (total || 1))}%`),
      h("span.muted.grow", isOpen ? `${unit}s so far` : `of ${format.counted(total, unit)}`),
      h("span", times.filter(Boolean).join(" · "))),
    progress(job.tasks, "Progress"),
    h("dl.facts",
      fact("Done", format.count(done)), fact("Running", format.count(running)),
      fact(isActive(job) ? "Waiting" : "Not run", format.count(rest)),
      fact("Failed", h("span", { class: failed > 0 && "bad" }, format.count(failed)))),
    job.usage_line && h("p.usage", `${isActive(job) ? "So far it" : "It"} ${job.usage_line}`),
    job.submitted_at && h("p.note", `Submitted ${format.date(job.submitted_at)}`, job.ended_at && `, ended ${format.date(job.ended_at)}`),
    job.reason && !store.topic?.failures?.length && h("p", { class: job.state === "failed" ? "bad" : "warning" }, job.reason));
}

function groups(job) {
  const isCut = job.groups.length > GROUPS_MAX;
  const shown = isCut && !page.allGroups ? job.groups.slice(0, GROUPS_MAX) : job.groups;
  const show = (group) => () => Object.assign(page, { search: group.name.startsWith("(") ? "" : group.name, state: "" });
  return h(".groups", { role: "group", "aria-label": "Tasks by name" },
    shown.map((group) => h("a.group", { href: `${jobLink(job)}/tasks`, onclick: change(show(group)) },
      h("span.line", { title: group.name }, group.name),
      progress(group, group.name, `group-${group.color}`),
      h("span.number", `${format.count(group.done)} / ${format.count(group.total)}`),
      h("span.number.muted", { title: "Mean duration" }, format.duration(group.mean_s)))),
    isCut && button(page.allGroups ? "Show fewer" : `Show all ${job.groups.length} names`, change(() => (page.allGroups = !page.allGroups)), { class: "small" }));
}

function failure(row, isOpen) {
  return h("details.card.failure", { key: `${row.job}/${row.task}`, open: isOpen },
    h("summary", h("strong", format.taskName(row)), ` failed${row.node && ` on ${row.node}`}: ${shortened(row.error)}`),
    row.traceback && h("pre.traceback", { tabindex: 0 }, row.traceback),
    h("a", { href: `${jobLink(row)}/task/${row.task}` }, "Show the task and its output"));
}

function plot() {
  return h(".card.scrolls.plot", { plot: store.topic.svg, tabindex: 0 });
}

function taskList() {
  const link = (row) => `${jobLink(row)}/task/${row.task}`;
  const columns = [
    { title: "Task", class: "cut", cell: (row) => h("a", { href: link(row), title: row.name }, format.taskName(row)) },
    { title: "Arguments", class: "wide cut main", cell: argumentsOf },
    { title: "State", cell: (row) => badge(row.state) },
    { title: "Node", class: "cut", cell: (row) => row.node },
    { title: "Attempts", class: "wide number", cell: (row) => row.attempts || "" },
    { title: "Time", class: "wide number", cell: (row) => format.duration(row.duration_s) },
  ];
  const { tasks, found } = store.topic;
  return [
    h(".toolbar",
      search(page, "Filter tasks"),
      choice("State", [["", "All"], ...TASK_STATES.map((state) => [state, state])], page.state, (state) => (page.state = state))),
    tasks.length ? table(columns, tasks, { key: (row) => row.task, link }) : empty("No task matches. A session forgets ended tasks whose futures were dropped."),
    moreThan(tasks.length, found),
  ];
}

function taskDetail(job) {
  const { task } = store.topic;
  const fields = { job: job.job, task: task.task };
  const isOpen = isActive(job) && !store.readOnly && !["done", "failed", "cancelled"].includes(task.state);
  const cancel = () => confirmThen(`Cancel the task ${task.name}? Tasks that depend on it fail.`, "Cancel task", () => act("cancel", fields));
  return [
    h(".toolbar",
      h("h2.line", task.name), badge(task.state), h("span.grow"),
      task.state === "running" && button("Show stack", () => loadStack(fields)),
      isOpen && (task.state === "suspended" ? button("Continue task", () => act("continue", fields)) : button("Suspend task", () => act("suspend", fields))),
      isOpen && button("Cancel task", cancel, { class: "danger" })),
    h("dl.card.facts.sheet",
      fact("Name in commands", h("code", `${task.name}#${task.number}`)), fact("Node", task.node || "none"), fact("Attempts", task.attempts),
      task.duration_s > 0 && fact("Time", format.duration(task.duration_s)),
      task.progress != null && fact("Progress", `${format.percent(task.progress)} ${task.doing}`)),
    task.arguments && h("p.note", "Arguments: ", h("code", task.arguments)),
    page.stack?.task === task.task && [
      h("p.note", { role: "status" }, page.stack.note),
      page.stack.text && h("pre.card.traceback", { tabindex: 0, role: "region", "aria-label": "Stack" }, page.stack.text)],
    task.why && task.why !== task.error && h("p.note", task.why),
    task.error && h(".card.failure", h("p.bad", task.error), task.traceback && h("pre.traceback", { tabindex: 0 }, task.traceback)),
    task.notes && h("pre.traceback", task.notes),
    log(false),
  ];
}

async function loadStack(fields) {
  const stack = (page.stack = { task: fields.task, note: "Asking the node…" });
  store.onChange();
  try {
    stack.text = (await request("api/stack", fields)).stack;
    stack.note = `Stack at ${format.clock(Date.now() / 1000)}, most recent call last:`;
  } catch (error) {
    stack.note = `No stack: ${error.message}.`;
  }
  store.onChange();
}

const searchedLog = (job) => [h(".toolbar", search(page.log, "Search the log")), log(!("script" in job))];

function log(withNames) {
  const { pieces, is_cut: isCut } = store.topic.log;
  if (!pieces.length) return empty(page.log.search && !store.topic.task ? "No line matches." : "No output.");
  const piece = ([task, name, stream, text]) => h("span.piece",
    withNames && h("a.source", { href: `#/jobs/${page.job}/task/${task}`, tabindex: -1, title: name }, name),
    h("span", { class: stream === 2 && "stderr" }, format.plain(text).replace(/\n$/, "")));
  return [
    isCut && h("p.note", "This is the end of the output. ", h("code", `swarm logs ${page.job.slice(0, 8)}`), " shows more."),
    terminal("Output", pieces.map(piece)),
  ];
}

/** Load the list of results when the job's state or the filter changes; it is too costly to follow live. */
async function loadResults(job, wanted) {
  const asked = `${job.state}/${wanted.search}`;
  if (wanted.asked === asked || wanted.isLoading) return;
  Object.assign(wanted, { asked, isLoading: true });
  wanted.answer = await request("api/results", { job: job.job, search: wanted.search }).catch((error) => ({ error: error.message }));
  wanted.isLoading = false;
  store.onChange();
}

function results(job) {
  const wanted = page.results;
  loadResults(job, wanted);
  const { answer } = wanted;
  const reload = button("Refresh", change(() => (wanted.asked = "")));
  if (!answer) return waiting();
  if (answer.error) return [h("p.banner", answer.error), reload];
  if (!answer.count) return empty(`This job ${isActive(job) ? "has no results yet" : "keeps no results"}. `, isActive(job) && reload);
  const download = (label, props, query) => h("a.button", { href: url("api/download", { job: job.job, ...query }), download: true, ...props }, label);
  const columns = [
    { title: "Task", class: "cut", cell: format.taskName },
    { title: "Arguments", class: "wide cut", cell: argumentsOf },
    { title: "Result", class: "cut main", cell: (row) => h("code", { title: row.preview }, row.preview) },
    { title: "Size", class: "wide number", cell: (row) => format.bytes(row.size) },
    { title: "", class: "number", cell: (row) => download("Download", { class: "small", "aria-label": `Download ${row.name}` }, { task: row.task }) },
  ];
  return [
    h(".toolbar", search(wanted, "Filter results"), h("span.grow"), isActive(job) && reload, download(`Download all (${format.bytes(answer.size)})`, {}, {})),
    table(columns, answer.results, { key: (row) => row.task }),
    moreThan(answer.results.length, answer.found),
  ];
}
