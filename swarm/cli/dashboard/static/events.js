// The tab Events: joins, losses, elections and changes.

import { h } from "./dom.js";
import { store } from "./store.js";
import { badge, choice, empty, pageOf, pager, search, table, topicError, waiting } from "./widgets.js";

const KINDS = { "": [], joins: ["join"], losses: ["loss", "suspect", "leave", "quarantine"], elections: ["election"], changes: ["change"] };
const filter = { search: "", kind: "" };
const times = new Intl.DateTimeFormat([], { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" });

const COLUMNS = [
  { title: "Time", cell: (event) => h("time.muted", { datetime: event.time }, times.format(Date.parse(event.time) || 0)) },
  { title: "Kind", class: "wide", cell: (event) => badge(event.kind) },
  { title: "Event", class: "prose", cell: (event) => [h("strong", event.node), ` ${event.text}`] },
];

export const wish = () => ({ topic: "events" });

export function view() {
  const all = store.topic?.events;
  const found = (all ?? []).filter((event) =>
    (!filter.kind || KINDS[filter.kind].includes(event.kind))
    && `${event.node} ${event.text}`.toLowerCase().includes(filter.search.toLowerCase()));
  return [
    h(".toolbar",
      h("h1.grow", "Events"),
      search(filter, "Filter events"),
      choice("Kind", Object.keys(KINDS).map((kind) => [kind, kind || "All"]), filter.kind, (kind) => Object.assign(filter, { kind, first: 0 }))),
    topicError() || (!all && waiting()),
    all && (found.length ? table(COLUMNS, pageOf(filter, found)) : empty("No event matches.")),
    pager(filter, found.length),
    store.topic?.missing?.length > 0 && h("p.note", `Events that only ${store.topic.missing.join(", ")} has logged appear when it answers again.`),
  ];
}
