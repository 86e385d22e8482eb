// The tab Jobs: the list. One job in detail is in job.js.

import { h } from "./dom.js";
import * as format from "./format.js";
import { store } from "./store.js";
import { badge, choice, empty, pager, progress, search, table, topicError, waiting } from "./widgets.js";

const STATES = ["running", "suspended", "done", "failed", "cancelled"];
const filter = { search: "", state: "", first: 0 };

export const jobLink = (job) => `#/jobs/${job.job}`;
export const jobName = (job) => job.name || job.job.slice(0, 8);
const estimate = (job) => job.left_s != null && `${job.is_lower_bound ? "at least" : "about"} ${format.duration(job.left_s)}`;
export const timeLeft = (job) => estimate(job) && `${estimate(job)} left`;
export const jobBar = (job, label = jobName(job)) => progress(job.tasks, label, ["failed", "cancelled"].includes(job.state) ? "unfinished" : "");
const doneOf = ({ tasks }) => `${format.count(tasks.done)} / ${tasks.is_total_unknown ? "?" : format.count(tasks.total)}`;
const failures = ({ tasks }) => tasks.failed > 0 && h("span.bad", ` · ${format.count(tasks.failed)} failed`);

export function jobProgress(job) {
  return h("a.job-line", { key: job.job, href: jobLink(job) },
    h("span.name", jobName(job)),
    jobBar(job),
    h("span.number", doneOf(job), failures(job)),
    h("span.muted.line", { title: job.reason }, job.state === "running" ? job.reason || timeLeft(job) : job.state));
}

const COLUMNS = [
  {
    title: "Job",
    class: "cut main",
    cell: (job) => [
      h("a.name", { href: jobLink(job), title: job.name }, jobName(job)),
      h("p.muted.line", { title: job.reason }, h("code", job.job.slice(0, 8)), job.reason && ` ${job.reason}`),
    ],
  },
  { title: "State", cell: (job) => badge(job.state) },
  { title: "Progress", class: "bar", cell: (job) => jobBar(job) },
  { title: "Tasks done", class: "wide number", cell: (job) => [doneOf(job), failures(job)] },
  { title: "Submitted", class: "wide number", cell: (job) => format.date(job.submitted_at) },
  { title: "Ended", class: "wide number", cell: (job) => format.date(job.ended_at) },
  { title: "Time", class: "wide number", cell: (job) => format.duration(job.wall_s) },
  { title: "Time left", class: "wide number", cell: estimate },
  { title: "Submitter", class: "wide cut", cell: (job) => job.submitter },
];

export const wish = () => ({ topic: "jobs", ...filter });

export function view() {
  const counts = store.view.job_counts;
  const states = STATES.filter((state) => counts[state] || state === filter.state);
  const options = [["", "All"], ...states.map((state) => [state, `${state} ${counts[state] ?? 0}`])];
  const jobs = store.topic?.jobs;
  return [
    h(".toolbar",
      h("h1.grow", "Jobs"),
      search(filter, "Filter jobs"),
      choice("State", options, filter.state, (state) => Object.assign(filter, { state, first: 0 }))),
    topicError(),
    !jobs ? waiting()
      : jobs.length ? [table(COLUMNS, jobs, { key: (job) => job.job, link: jobLink }), pager(filter, store.topic.found)]
      : states.length ? empty("No job matches.")
      : empty("No jobs yet. Start one with ", h("code", "swarm submit"), " or ", h("code", "swarm.connect()"), "."),
  ];
}
