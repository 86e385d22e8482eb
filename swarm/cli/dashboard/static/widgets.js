// Parts that several tabs share.

import { h } from "./dom.js";
import * as format from "./format.js";
import { act, change, store } from "./store.js";

const PAGE_SIZE = 200;
const STATE_WORDS = { dead: "lost", ready: "waiting" };

export const isPresent = (node) => node.state === "alive" || node.state === "suspect";
export const orUnknown = (text) => text ?? h("span.unknown", "unknown");
export const badge = (state) => h("span.badge", { class: `is-${state}` }, STATE_WORDS[state] ?? state);
export const empty = (...content) => h("p.empty", content);
export const waiting = (text = "Loading…") => h("p.empty", { role: "status" }, h("span.spinner"), text);
export const fact = (label, value) => h("div", h("dt", label), h("dd", orUnknown(value)));
export const argumentsOf = (row) => h("code.muted", { title: row.arguments }, row.arguments);
export const topicError = () => store.topic?.error && h("p.banner", { role: "status" }, store.topic.error);

export function button(label, onclick, props = {}) {
  return h("button", { type: "button", onclick, ...props }, label);
}

/** A button that performs an action, and spins until the mesh has answered. */
export function actionButton(label, action, fields, { then, disabled, ...props } = {}) {
  const isPending = store.pending.has(action + JSON.stringify(fields));
  const perform = async () => {
    const answer = await act(action, fields);
    if (answer) then?.(answer);
  };
  return button([isPending && h("span.spinner"), label], perform, { ...props, disabled: disabled || isPending, "aria-busy": String(isPending) });
}

/** A bar that is filled to a share from 0 to 1. */
export function meter(share, colour = "") {
  return h("span.meter", { class: share > 0.9 && colour === "violet" ? "red" : colour }, h("i", { share: share ?? 0 }));
}

/** A bar of tasks: done, failed and running of `total`. */
export function progress({ total, done, failed, running, is_total_unknown: isOpen }, label, colour = "") {
  const part = (number, state) => h("i", { class: `part-${state}`, share: total && !isOpen ? number / total : 0 });
  const aria = { role: "progressbar", "aria-label": label, "aria-valuenow": done, "aria-valuemax": total };
  return h("span.progress", { ...aria, class: colour }, part(done, "done"), part(failed, "failed"), part(running, "running"));
}

export function search(holder, label) {
  const oninput = change((event) => Object.assign(holder, { search: event.target.value, first: 0 }));
  return h("input.search", { type: "search", placeholder: label, "aria-label": label, value: holder.search, oninput });
}

/** Buttons of which one is pressed; `options` are [value, label]. */
export function choice(label, options, value, choose) {
  return h(".choice", { role: "group", "aria-label": label },
    options.map(([one, text]) => button(text, change(() => choose(one)), { "aria-pressed": String(one === value) })));
}

/**
 * A table. A column has a `title`, a `cell` function, a `class` ("wide" hides it on a phone), and `sort` if it
 * can be sorted by. `order` holds the sorted column. A click anywhere in a row follows the row's `link`.
 */
export function table(columns, rows, { key, link, order } = {}) {
  const sorted = columns.find((column) => column.title === order?.title);
  if (sorted) rows = [...rows].sort((a, b) => order.sign * compare(sorted.sort(a), sorted.sort(b)));
  const heading = (column) => {
    const isSorted = column === sorted;
    const sort = change(() => Object.assign(order, { title: column.title, sign: isSorted ? -order.sign : -1 }));
    const direction = isSorted && (order.sign > 0 ? "ascending" : "descending");
    return h("th", { scope: "col", class: column.class, "aria-sort": direction },
      column.sort ? button(column.title, sort) : column.title);
  };
  const follow = (row) => (event) => {
    if (!event.target.closest("a, button") && getSelection().isCollapsed) location.hash = link(row);
  };
  return h(".card.scrolls",
    h("table",
      h("thead", h("tr", columns.map(heading))),
      h("tbody", rows.map((row) =>
        h("tr", { key: key?.(row), class: link && "linked", onclick: link && follow(row) },
          columns.map((column) => h("td", { class: column.class }, column.cell(row))))))));
}

const collator = new Intl.Collator("en", { numeric: true });

export function compare(a, b) {
  return typeof a === "string" ? collator.compare(a, b) : (a ?? -1) - (b ?? -1);
}

/** Buttons that turn the pages of a list by `holder.first`. Without `isCounted`, `found` is a lower bound. */
export function pager(holder, found, size = PAGE_SIZE, isCounted = true) {
  const first = holder.first ?? 0;
  const turn = (label, to, disabled) => button(label, change(() => (holder.first = to)), { class: "small", disabled });
  return (first > 0 || found > size) && h("p.note.pair",
    turn("Previous", Math.max(0, first - size), !first),
    `${format.count(Math.min(first + 1, found))} to ${format.count(Math.min(first + size, found))}${isCounted ? ` of ${format.count(found)}` : ""}`,
    turn("Next", first + size, first + size >= found));
}

/** Return the rows of a list that `pager` has turned to. */
export const pageOf = (holder, rows) => rows.slice(holder.first ?? 0, (holder.first ?? 0) + PAGE_SIZE);

/** Output that scrolls with its end. */
export function terminal(label, content) {
  return h("pre.terminal", { follow: true, tabindex: 0, role: "region", "aria-label": label }, content);
}
