// The tab Actors: actors and other long-lived processes. Each is a job, which has its output.

import { h } from "./dom.js";
import * as format from "./format.js";
import { act, confirmThen, store } from "./store.js";
import { badge, button, empty, pageOf, pager, search, table, topicError, waiting } from "./widgets.js";

const filter = { search: "" };

const isLive = (row) => ["waiting", "running", "restarting"].includes(row.state);
const nameOf = (row) => row.name || row.class || row.pid.slice(0, 8);
const link = (row) => `#/jobs/${row.pid}/logs`;
const stop = (row) => confirmThen(`Stop ${nameOf(row)}? Its state is lost.`, `Stop ${row.kind}`, () => act("cancel", { job: row.pid }));

const COLUMNS = [
  {
    title: "Name",
    class: "cut main",
    cell: (row) => [
      h("a.name", { href: link(row) }, nameOf(row)),
      h("p.muted.line", { title: row.reason }, h("code", row.pid.slice(0, 8)), row.reason && ` ${row.reason}`),
    ],
  },
  { title: "Kind", class: "wide", cell: (row) => `${row.detached ? "detached " : ""}${row.kind}` },
  { title: "Class", class: "wide cut", cell: (row) => row.class },
  { title: "State", cell: (row) => badge(row.state) },
  { title: "Node", class: "wide", cell: (row) => row.node },
  { title: "Restarts", class: "wide number", cell: (row) => row.restarts },
  { title: "Age", class: "wide number", cell: (row) => format.duration(row.age_s) },
  {
    title: "",
    class: "number",
    cell: (row) => isLive(row) && !store.readOnly && button("Stop", () => stop(row), { class: "small danger", "aria-label": `Stop ${nameOf(row)}` }),
  },
];

export const wish = () => ({ topic: "actors" });

export function view() {
  const all = store.topic?.actors;
  const found = (all ?? [])
    .filter((row) => [row.name, row.class, row.pid, row.node].join(" ").toLowerCase().includes(filter.search.toLowerCase()))
    .sort((a, b) => isLive(b) - isLive(a));
  return [
    h(".toolbar", h("h1.grow", "Actors and processes"), search(filter, "Filter actors")),
    topicError() || (!all && waiting()),
    found.length > 0 && table(COLUMNS, pageOf(filter, found), { key: (row) => row.pid, link }),
    pager(filter, found.length),
    all && !found.length && (all.length ? empty("No actor matches.") : empty("No actors. Start one with ", h("code", "mesh.actor(Class)"), ".")),
  ];
}
