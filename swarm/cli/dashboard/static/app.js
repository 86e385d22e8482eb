// The frame of the page, and its routes: #/TAB/ARGUMENTS. A tab has `wish` (what it needs from the server
// besides the view of the mesh) and `view` (what it shows).

import * as actors from "./actors.js";
import * as deploy from "./deploy.js";
import { h, patch } from "./dom.js";
import * as events from "./events.js";
import * as files from "./files.js";
import * as job from "./job.js";
import * as jobs from "./jobs.js";
import * as nodes from "./nodes.js";
import { change, connect, notify, store, url, wish } from "./store.js";
import { button, waiting } from "./widgets.js";

const TABS = { nodes, jobs, actors, events, deploy, files };
const THEMES = ["auto", "light", "dark"];

const tabNames = () => Object.keys(TABS).filter((name) => name !== "deploy" || !store.readOnly);
const capital = (word) => word[0].toUpperCase() + word.slice(1);

function route() {
  const [wanted, ...rest] = location.hash.split("/").slice(1).filter(Boolean);
  const name = tabNames().includes(wanted) ? wanted : "nodes";
  const args = name === wanted ? rest : [];
  return { name, args, tab: name === "jobs" && args.length ? job : TABS[name] };
}

function theme(chosen) {
  try {
    if (chosen) localStorage.setItem("swarm-theme", chosen);
    chosen = localStorage.getItem("swarm-theme");
  } catch {
    // Storage is switched off: the choice lasts as long as the page.
  }
  document.documentElement.dataset.theme = THEMES.includes(chosen) ? chosen : "auto";
}

function header(current) {
  const running = store.view?.job_counts.running;
  const shown = document.documentElement.dataset.theme;
  const isLive = store.link === "open" && store.view && !store.view.problem;
  const tab = (name) => h("a", { href: `#/${name}`, "aria-current": name === current && "page" },
    capital(name), name === "jobs" && running > 0 && h("span.count", { title: "running" }, running));
  return h("header.top",
    h("span.brand", h("img", { src: url("icon.svg"), alt: "" }), h("strong", "swarm"), h("span.muted.line", store.mesh)),
    h("nav.tabs", { "aria-label": "Sections" }, tabNames().map(tab)),
    h("span.pair.status",
      store.readOnly && store.link === "open" && h("span.badge", "read-only"),
      h("span.dot", { class: isLive ? "is-alive" : "is-suspect" }),
      h("span.muted.line", { title: isLive && `Attached to ${store.view.attached}` },
        isLive ? ["Live", h("span.wide", ` · led by ${store.view.leader}`)] : "Waiting"),
      h("button.theme", {
        type: "button",
        title: `Theme: ${shown}`,
        "aria-label": `Theme: ${shown}`,
        onclick: change(() => theme(THEMES[(THEMES.indexOf(shown) + 1) % THEMES.length])),
      })));
}

function problem() {
  if (store.link === "lost") {
    return ["The dashboard does not answer; trying again. After a restart of ", h("code", "swarm dashboard"), ", open its new URL."];
  }
  if (store.view?.problem) return `${capital(store.view.problem)}. What you see may be out of date.`;
  return store.view?.incomplete && `${capital(store.view.incomplete)}.`;
}

function dialog() {
  const { text, label, then } = store.question ?? {};
  const close = (event) => event.target.closest("dialog").close();
  const agree = (event) => {
    close(event);
    then();
  };
  return h("dialog.card", { "aria-label": "Confirm", onclose: change(() => (store.question = null)) },
    h("p", text),
    h(".pair", h("span.grow"), button("Back", close), button(label, agree, { class: "danger" })));
}

function render() {
  const { name, args, tab } = route();
  const subject = [name, args[0]].join("/");
  const trouble = problem();
  wish(tab.wish(args), subject, tab.merge);
  document.title = `${capital(name)} · swarm ${store.mesh}`;
  const page = h("div",
    header(name),
    h(".alerts", { role: "alert" }, trouble && h("p.banner", trouble)),
    h("main", { key: subject, tabindex: -1, class: (store.link === "lost" || store.view?.attached === "") && "stale" },
      store.view ? tab.view(args) : waiting("Searching for nodes…")),
    h(".toasts", { role: "alert" },
      store.pending.size > 0 && h("p.card.pair", h("span.spinner"), "Waiting for the mesh…"),
      store.notice && h("p.card.pair", { class: store.isTrouble && "trouble" }, h("span.grow", store.notice), button("Dismiss", () => notify(""), { class: "small" }))),
    dialog());
  const shownBefore = document.querySelector("main");
  patch(document.getElementById("app"), page.children);
  if (shownBefore && !shownBefore.isConnected) {
    scrollTo(0, 0);
    if (document.activeElement === document.body) document.querySelector("main").focus({ preventScroll: true });
  }
  const box = document.querySelector("dialog");
  if (store.question && !box.open) box.showModal();
}

let isScheduled = false;

// A hidden page gets no frames, so it draws nothing.
store.onChange = () => {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => {
    isScheduled = false;
    render();
  });
};

addEventListener("hashchange", store.onChange);
addEventListener("resize", store.onChange);
addEventListener("keydown", (event) => {
  if (event.target.closest("input, select, dialog") || event.ctrlKey || event.metaKey || event.altKey) return;
  const tab = tabNames()[Number(event.key) - 1];
  const field = event.key === "/" && document.querySelector("input.search, .command input");
  if (tab) location.hash = `#/${tab}`;
  if (field) {
    event.preventDefault();
    field.focus();
  }
});
// A file that misses the drop zone must not replace the page.
for (const name of ["dragover", "drop"]) addEventListener(name, (event) => event.preventDefault());

theme();
connect();
render();
