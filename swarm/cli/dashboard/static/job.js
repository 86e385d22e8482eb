// One job: its progress, its groups of tasks, and a panel. Routes: ID, ID/PANEL and ID/task/INDEX/PART,
// where PART is the job that has the task, if that is one which ID has started.

import { h } from "./dom.js";
import * as format from "./format.js";
import { jobBar, jobLink, jobName, timeLeft } from "./jobs.js";
import { act, change, confirmThen, request, store, url } from "./store.js";
import {
  actionButton, argumentsOf, badge, button, choice, empty, fact, pager, progress, search, table, terminal, topicError, waiting,
} from "./widgets.js";

const PANELS = { timeline: "Timeline", graph: "Graph", tasks: "Tasks", logs: "Logs", results: "Results" };
const CANCELLED = "it was cancelled"; // the error of a task that somebody stopped
const GROUPS_MAX = 8;
const ERROR_SIZE_MAX = 160;
const CARD_BORDERS = 2;

let page = { job: "" };
const shortened = (text) => (text.length > ERROR_SIZE_MAX ? `${text.slice(0, ERROR_SIZE_MAX)}…` : text);
const isActive = (job) => job.state === "running" || job.state === "suspended";

// It stays on the page of the whole job, so that the way back finds the filters as they were.
const taskLink = (row) => `#/jobs/${page.job}/task/${row.task}/${row.job}`;

export function wish([job, panel = "timeline", task, part = job]) {
  if (page.job !== job) {
    page = { job, tasks: { search: "", state: "", stage: "" }, plots: {}, log: { search: "" }, stack: null, allGroups: false, results: { search: "" } };
  }
  if (panel === "task") return { topic: "job", job: part, task: Number(task) || 0 };
  const main = document.querySelector("main");
  const width = Math.floor(main ? main.clientWidth - 2 * parseFloat(getComputedStyle(main).paddingLeft) : innerWidth) - CARD_BORDERS;
  const more = { timeline: { ...page.plots, width }, graph: page.plots, tasks: page.tasks, logs: page.log };
  return { topic: "job", job, panel, ...more[panel] };
}

/** Return the job with its newest counts. Those of the view come every second, also when the job is large. */
function newest(id) {
  const detailed = store.topic?.job;
  const live = store.view.jobs.find((row) => row.job === (detailed?.job ?? id));
  if (!detailed) return live && { ...live, groups: [] };
  const isNewer = live && isActive(detailed) && live.wall_s > detailed.wall_s + 1;
  return { ...detailed, ...(isNewer && live) };
}

export function view([id, panel = "timeline", task, part = id]) {
  const job = newest(id);
  const failures = store.topic?.failures ?? [];
  const back = h("a.back", { href: "#/jobs" }, "Jobs");
  if (!job) return [back, topicError() || waiting()];
  const tab = ([name, label]) => h("a", { href: `${jobLink(job)}/${name}`, "aria-current": (name === panel || `${panel}s` === name) && "page" }, label);
  const isHere = panel === "task" ? store.topic?.task?.task === Number(task) && store.topic.task.job.startsWith(part) : store.topic?.panel === panel;
  const draw = { timeline: plots, graph: plots, tasks: taskList, logs: searchedLog, results, task: taskDetail }[panel];
  return [
    back,
    h(".toolbar",
      h("h1.line", { title: job.name }, jobName(job)), badge(job.state),
      h("span.muted.grow", h("code", { title: job.job }, job.job.slice(0, 8)), job.submitter && h("span.wide", ` by ${job.submitter}`)),
      !store.readOnly && actions(job)),
    topicError(),
    h("section.card.summary", { class: job.groups.length > 1 && "split" }, totals(job), job.groups.length > 1 && groups(job)),
    panel !== "task" && failures.length > 0 && h(".stack", failures.map((row, index) => failure(row, index === 0 && panel === "timeline"))),
    panel !== "task" && job.may_retry && nextSteps(job, failures),
    expiredWork(job),
    h("nav.tabs", { key: "panels", "aria-label": "Panels" }, Object.entries(PANELS).map(tab)),
    h("section", { key: `${panel}/${task}/${part}`, "aria-label": PANELS[panel], "aria-busy": String(!isHere) }, isHere && draw ? draw(job) : !store.topic?.error && waiting()),
  ];
}

/** What is left of the tasks of a script after their job has expired. */
function expiredWork(job) {
  return job.sessions && job.work?.jobs.length === 0 && h(".stack",
    job.work.failures.map((row) => h("p.card.failure", h("strong", format.taskName(row)), ` failed: ${row.error}`)),
    h("p.note", "The list of the script's tasks has expired; the counts and the first failures remain."));
}

function nextSteps(job, failures) {
  const command = (words) => h("code", `swarm ${words} ${job.job.slice(0, 8)}`);
  return h("p.note.next",
    job.tasks.failed > 0 && failures.some((row) => row.error !== CANCELLED) && [command("debug"), " stops at the task's error. "],
    "Retry runs the code and files as they were first sent. ",
    job.may_update ? ["After a fix, Retry with changes or ", command("retry --update"), " runs them as they are now."] : "After a fix, submit it again.");
}

function actions(job) {
  const fields = { job: job.job };
  const cancel = () => confirmThen(`Cancel ${jobName(job)}? Its running tasks are killed.`, "Cancel job", () => act("cancel", fields));
  const retry = (label, update) => actionButton(label, "retry", { ...fields, update }, {
    class: update === job.may_update && "primary",
    disabled: store.pending.size > 0,
    then: (answer) => (location.hash = jobLink(answer)),
  });
  return h("span.pair",
    job.state === "running" && !job.is_process && actionButton("Suspend", "suspend", fields),
    job.state === "suspended" && actionButton("Continue", "continue", fields, { class: "primary" }),
    isActive(job) && button("Cancel", cancel, { class: "danger" }),
    job.may_retry && retry("Retry", false),
    job.may_update && retry("Retry with changes", true));
}

function totals(job) {
  const { total, done, failed, running, is_total_unknown: isOpen } = job.tasks;
  const unit = job.chunks ? "item" : "task";
  const rest = Math.max(0, total - done - failed - running);
  const times = [job.wall_s != null && `${isActive(job) ? "" : "took "}${format.duration(job.wall_s)}`, timeLeft(job)];
  const [share, whole] = isOpen ? [format.count(done), `${unit}s so far`] : [`${Math.floor((100 * done) / (total || 1))}%`, `of ${format.counted(total, unit)}`];
  const isOwnFailure = job.state === "failed" && !failed; // the counts are those of its work, which has not failed
  return h(".totals",
    h("p.pair",
      h("strong.large", { class: isOwnFailure && "bad" }, isOwnFailure ? "Failed" : share),
      h("span.muted.grow", isOwnFailure ? `after ${format.counted(done, unit)}` : whole),
      h("span", times.filter(Boolean).join(" · "))),
    jobBar(job, "Progress"),
    h("dl.facts",
      fact("Done", [format.count(done), job.reused > 0 && h("span.muted", ` (${format.count(job.reused)} reused)`)]), fact("Running", format.count(running)),
      fact(isActive(job) ? "Waiting" : "Not run", format.count(rest)),
      fact("Failed", h("span", { class: (failed > 0 || isOwnFailure) && "bad" }, isOwnFailure ? `the ${"script" in job ? "script" : "job"}` : format.count(failed)))),
    Object.entries(job.not_reused ?? {}).map(([why, count]) => h("p.note", `${format.count(count)} not reused, because ${why}.`)),
    job.usage_line && h("p.usage", `${isActive(job) ? "So far it" : "It"} ${job.usage_line}`),
    job.submitted_at && h("p.note", `Submitted ${format.date(job.submitted_at)}`, job.ended_at && `, ended ${format.date(job.ended_at)}`),
    job.reason && !store.topic?.failures?.length && h("p", { class: job.state === "failed" ? "bad" : "warning" }, job.reason));
}

function showStage(job, stage) {
  page = { ...page, job: job.job, tasks: { search: "", state: "", stage } };
  location.hash = `${jobLink(job)}/tasks`;
  store.onChange();
}

function groups(job) {
  const isCut = job.groups.length > GROUPS_MAX;
  const shown = isCut && !page.allGroups ? job.groups.slice(0, GROUPS_MAX) : job.groups;
  return h(".groups", { role: "group", "aria-label": "Tasks by name" },
    shown.map((group) => h("a.group", { href: `${jobLink(job)}/tasks`, onclick: () => showStage(job, group.name) },
      h("span.line", { title: group.name }, group.name),
      progress(group, group.name, `group-${group.color}`),
      h("span.number", `${format.count(group.done)} / ${format.count(group.total)}`),
      h("span.number.muted", { title: "Mean duration" }, format.duration(group.mean_s)))),
    isCut && button(page.allGroups ? "Show fewer" : `Show all ${job.groups.length} names`, change(() => (page.allGroups = !page.allGroups)), { class: "small" }));
}

function failure(row, isOpen) {
  return h("details.card.failure", { key: `${row.job}/${row.task}`, open: isOpen },
    h("summary", h("strong", format.taskName(row)), ` failed${row.node && ` on ${row.node}`}: ${shortened(row.error_line ?? row.error)}`),
    row.traceback && h("pre.traceback", { tabindex: 0 }, row.traceback),
    h("a", { href: taskLink(row) }, "Show the task and its output"));
}

function plots(job) {
  const { plots: shown, found, page_size: size } = store.topic;
  const open = (event) => {
    const box = event.target.closest("[data-stage]");
    if (box) showStage(job, box.dataset.stage);
  };
  return [
    shown.map((plot, index) => [
      found > 1 && h(".toolbar", h("h2.line", `${(page.plots.first ?? 0) + index + 1}. ${jobName(plot)}`), badge(plot.state)),
      h(".card.scrolls.plot", { key: plot.job, plot: plot.svg, tabindex: 0, onclick: open })]),
    pager(page.plots, found, size),
  ];
}

const stateOf = (row) => badge(row.is_reused ? "reused" : row.state);

function taskList(job) {
  const columns = [
    { title: "Task", class: "wraps", cell: (row) => h("a", { href: taskLink(row) }, format.taskName(row)) },
    { title: "Arguments", class: "wide cut main", cell: argumentsOf },
    { title: "State", cell: stateOf },
    { title: "Node", class: "cut", cell: (row) => row.node },
    { title: "Attempts", class: "wide number", cell: (row) => row.attempts || "" },
    { title: "Time", class: "wide number", cell: (row) => !row.is_reused && format.duration(row.duration_s) },
  ];
  const { tasks, found } = store.topic;
  if (tasks.some((row) => row.not_reused)) columns.push({ title: "Not reused, because", class: "wide wraps", cell: (row) => row.not_reused });
  const filter = page.tasks;
  const states = [
    "running", "waiting", "done", "failed",
    job.groups.some((group) => group.cancelled) && "not run", job.reused && "reused", Object.keys(job.not_reused ?? {}).length && "not reused",
  ].filter(Boolean);
  return [
    h(".toolbar",
      search(filter, "Filter tasks"),
      filter.stage && button(`Stage ${filter.stage} ✕`, () => showStage(job, ""), { class: "small" }),
      choice("State", [["", "All"], ...states.map((state) => [state, state])], filter.state, (state) => Object.assign(filter, { state, first: 0 }))),
    tasks.length ? table(columns, tasks, { key: (row) => `${row.job}/${row.task}`, link: taskLink }) : empty("No task matches. A session forgets ended tasks whose futures were dropped."),
    pager(filter, found),
  ];
}

function taskDetail(job) {
  const { task } = store.topic;
  const fields = { job: task.job, task: task.task };
  const isOpen = isActive(job) && !store.readOnly && !["done", "failed", "cancelled"].includes(task.state);
  const cancel = () => confirmThen(`Cancel the task ${task.name}? Tasks that depend on it fail.`, "Cancel task", () => act("cancel", fields));
  return [
    h(".toolbar",
      h("h2.line", task.name), stateOf(task), h("span.grow"),
      task.state === "running" && button("Show stack", () => loadStack(fields)),
      isOpen && (task.state === "suspended" ? actionButton("Continue task", "continue", fields) : !job.is_process && actionButton("Suspend task", "suspend", fields)),
      isOpen && button("Cancel task", cancel, { class: "danger" })),
    h("dl.card.facts.sheet",
      fact("Name in commands", h("code", `${task.name}#${task.number}`)), fact("Node", task.node || "none"), fact("Attempts", task.attempts),
      task.duration_s > 0 && fact("Time", format.duration(task.duration_s)),
      task.progress != null && fact("Progress", `${format.percent(task.progress)} ${task.doing}`)),
    task.arguments && h("p.note", "Arguments: ", h("code", task.arguments)),
    page.stack?.task === task.task && page.stack.job === task.job && [
      h("p.note", { role: "status" }, page.stack.note),
      page.stack.text && h("pre.card.traceback", { tabindex: 0, role: "region", "aria-label": "Stack" }, page.stack.text)],
    task.why && task.why !== task.error && h("p.note", task.why),
    task.not_reused && h("p.note", `Some tasks, like this one, were not reused, because ${task.not_reused}.`),
    task.state === "done" && (task.result ? h("pre.card.traceback", { tabindex: 0, role: "region", "aria-label": "Result" }, task.result) : h("p.note", "It has no stored result.")),
    task.error && h(".card.failure", h("p.bad", task.error_line ?? task.error), task.traceback && h("pre.traceback", { tabindex: 0 }, task.traceback)),
    task.notes && h("pre.traceback", task.notes),
    log(false),
  ];
}

async function loadStack(fields) {
  const stack = (page.stack = { ...fields, note: "Asking the node…" });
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
    isCut && h("p.note", "This is the end of the output. ", h("a", { href: url("api/log", { job: store.topic.task?.job ?? page.job }), target: "_blank" }, "Open the whole log")),
    terminal("Output", pieces.map(piece)),
  ];
}

/** Load the list of results when the job's state or the filter changes; it is too costly to follow live. */
async function loadResults(job, wanted) {
  const wish = JSON.stringify({ job: job.job, search: wanted.search, first: wanted.first, fetch: wanted.fetch });
  const asked = job.state + wish;
  if (wanted.asked === asked || wanted.isLoading) return;
  Object.assign(wanted, { asked, isLoading: true });
  wanted.answer = await request("api/results", { wish }).catch((error) => ({ error: error.message }));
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
  if (!answer.count && !answer.files_count) return empty(`This job ${isActive(job) ? "has no results yet" : "has no results"}. `, isActive(job) && reload);
  const download = (label, props, query) => h("a.button", { href: url("api/download", { job: job.job, ...query }), download: true, ...props }, label);
  const ending = (query) => [
    { title: "Size", class: "wide number", cell: (row) => format.bytes(row.size) },
    { title: "", class: "number", cell: (row) => download("Download", { class: "small", "aria-label": `Download ${row.name}` }, query(row)) },
  ];
  const columns = [
    { title: "Task", class: "wraps", cell: format.taskName },
    { title: "Arguments", class: "wide cut", cell: argumentsOf },
    { title: "Result", class: "cut main", cell: (row) => h("code", { title: row.preview }, row.preview) },
    ...ending((row) => ({ job: row.job, task: row.task })),
  ];
  const fileColumns = [{ title: "File", class: "prose", cell: (row) => row.name }, ...ending((row) => ({ file: row.name }))];
  const canDownload = answer.size > 0 || answer.files_count > 0;
  return [
    h(".toolbar", search(wanted, "Filter results"), h("span.grow"), isActive(job) && reload, canDownload && download("Download all", {}, {})),
    h(".stack",
      !answer.files && button(`Fetch ${format.bytes(answer.size)} and list the files`, change(() => (wanted.fetch = true)), { disabled: wanted.isLoading }),
      answer.files?.length > 0 && table(fileColumns, answer.files, { key: (row) => row.name }),
      answer.results.length > 0 && table(columns, answer.results, { key: (row) => `${row.job}/${row.task}` })),
    pager(wanted, Math.max(answer.found, answer.files_found ?? 0)),
  ];
}
