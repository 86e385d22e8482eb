// The tab Deploy: choose nodes, add files, run a command, and watch each node's output.

import { h } from "./dom.js";
import * as format from "./format.js";
import { act, change, notify, store, url } from "./store.js";
import { chosenFiles, droppedFiles, upload } from "./uploads.js";
import { badge, button, compare, empty, isPresent, meter, terminal, topicError } from "./widgets.js";

const OUTPUT_SIZE_MAX = 64 * 1024;
const FILES_LISTED_MAX = 6;
const ENDED = ["done", "failed", "stopped"];

const form = { nodes: new Set(), least: "1", files: [], sent: [], directory: "", overwrite: false, service: "", command: "" };
const recalled = { commands: [], at: 0 };
const toggled = new Map(); // runs that the user has opened or closed
let sending = null; // the share of the files that is uploaded, while a run is being started
let isDragging = false;

const liveNodes = () => store.view.nodes.filter(isPresent).sort((a, b) => compare(a.name, b.name));
const chosenIds = () => liveNodes().map((node) => node.id).filter((id) => form.nodes.has(id));
const choose = (nodes) => (form.nodes = new Set(nodes.map((node) => node.id)));
// The order of `--on least-loaded:N`: by the share of free slots, then by the load for each slot.
const strain = (a, b) => b.slots_free / b.slots - a.slots_free / a.slots || (a.load ?? 1e9) / a.slots - (b.load ?? 1e9) / b.slots;
const takesTasks = (node) => node.takes_tasks;
const isGoing = (target) => !ENDED.includes(target.state);

export function prepareRun(node) {
  choose([node]);
  location.hash = "#/deploy";
}

export async function runCommand(node, command) {
  if (await act("run", { nodes: [node.id], command })) location.hash = "#/deploy";
}

export const wish = () => ({ topic: "runs" });

/** The server sends each piece of output once; put it behind the earlier ones. */
export function merge(before, message) {
  for (const run of message.runs) {
    const earlier = before?.runs?.find((one) => one.number === run.number);
    run.targets.forEach((target, index) => {
      const output = earlier?.targets[index].output ?? [];
      for (const [stream, text] of target.output) {
        if (output.at(-1)?.[0] === stream) output.at(-1)[1] = (output.at(-1)[1] + text).slice(-OUTPUT_SIZE_MAX);
        else output.push([stream, text]);
      }
      let size = output.reduce((sum, [, text]) => sum + text.length, 0);
      target.is_cut ||= earlier?.targets[index].is_cut || size > OUTPUT_SIZE_MAX || output.length > 500;
      while (size > OUTPUT_SIZE_MAX || output.length > 500) size -= output.shift()[1].length;
      target.output = output;
    });
  }
  return message;
}

export function view() {
  const runs = [...(store.topic?.runs ?? [])].reverse();
  return [
    h(".toolbar", h("h1", "Deploy and shell")),
    h("form.deploy", { onsubmit: start },
      h(".stack", nodePicker(), filePicker()),
      h(".stack",
        commandLine(),
        topicError(),
        runs.length ? runs.map(runCard) : empty("The output of each node appears here."))),
  ];
}

function nodePicker() {
  const nodes = liveNodes();
  const tagsOf = (node) => [...(node.tags ?? []).filter((tag) => !/^(node|id)=/.test(tag)), `arch=${node.arch}`];
  const tags = [...new Set(nodes.flatMap(tagsOf))].sort();
  const byTag = change((event) => choose(nodes.filter((node) => tagsOf(node).includes(event.target.value))));
  const leastLoaded = () => choose(nodes.filter(takesTasks).sort(strain).slice(0, Math.max(1, form.least)));
  const onkeydown = change((event) => {
    if (event.key !== "Enter") return;
    event.preventDefault(); // it would submit the form
    leastLoaded();
  });
  const row = (node) => h("label.pick", { key: node.id },
    h("input", { type: "checkbox", checked: form.nodes.has(node.id), onchange: change(() => form.nodes.delete(node.id) || form.nodes.add(node.id)) }),
    h("span.line.grow", h("strong", node.name), " ", h("span.muted", [node.host !== node.name && node.host, node.address].filter(Boolean).join(" · "))),
    takesTasks(node) ? h("span.muted", `load ${format.decimal(node.load) ?? "?"}`) : h("span.warning.line", node.why_idle));
  return h("fieldset.card",
    h("legend", "Nodes ", h("span.muted", `${chosenIds().length} of ${nodes.length} chosen`)),
    h(".pair.wraps",
      button("All", change(() => choose(nodes)), { class: "small" }),
      button("None", change(() => choose([])), { class: "small" }),
      h("select.small", { "aria-label": "Choose by tag", value: "", onchange: byTag },
        h("option", { value: "" }, "By tag"), tags.map((tag) => h("option", { key: tag, value: tag }, tag))),
      h("span.joined",
        button("Least loaded", change(leastLoaded), { class: "small" }),
        h("input.small", { type: "number", min: 1, "aria-label": "Number of least loaded nodes", ...bound("least"), onkeydown }))),
    h(".picks", nodes.map(row)));
}

function bound(name) {
  return { value: form[name], oninput: change((event) => (form[name] = event.target.value)) };
}

function textField(label, name, placeholder) {
  return h("label.field", h("span.muted", label), h("input", { type: "text", placeholder, spellcheck: "false", autocapitalize: "off", ...bound(name) }));
}

function addFiles(files) {
  form.files = [...new Map([...form.files, ...files].map((one) => [one.path, one])).values()];
  store.onChange();
}

function filePicker() {
  const drag = (isOver) => change((event) => {
    event.preventDefault();
    isDragging = isOver;
  });
  const ondrop = (event) => {
    drag(false)(event);
    droppedFiles(event.dataTransfer).then(addFiles, (error) => notify(`The files cannot be read: ${error.message}`));
  };
  const onchange = (event) => {
    addFiles(chosenFiles(event.target));
    event.target.value = "";
  };
  const { files } = form;
  const size = format.bytes(files.reduce((sum, { file }) => sum + file.size, 0));
  return h("fieldset.card", { ondragover: drag(true), ondragleave: drag(false), ondrop },
    h("legend", "Files ", h("span.muted", files.length ? `${format.counted(files.length, "file")}, ${size}` : "optional")),
    h("label.drop", { class: isDragging && "over" },
      h("input.unseen", { type: "file", multiple: true, onchange }), "Drop files or folders here, or ", h("u", "browse")),
    files.length > 0 && h("p.chips",
      files.slice(0, FILES_LISTED_MAX).map(({ path }) => h("span.chip", path)),
      files.length > FILES_LISTED_MAX && h("span.muted", `${files.length - FILES_LISTED_MAX} more `),
      button("Clear", change(() => (form.files = [])), { class: "small" })),
    !files.length && form.sent.length > 0 && h("p.chips", button("Add the last files again", () => addFiles(form.sent), { class: "small" })),
    textField("Directory on the nodes", "directory", files.length ? "~" : "a temporary one"),
    h("label.pair", h("input", { type: "checkbox", checked: form.overwrite, onchange: change((event) => (form.overwrite = event.target.checked)) }), "Overwrite existing files"),
    textField("Publish as service", "service", "no service"));
}

function whyNot() {
  if (sending != null) return form.files.length ? `Uploading, ${format.percent(sending)}` : "Starting…";
  if (!chosenIds().length) return "Choose at least one node.";
  return form.files.length || form.command.trim() || form.service.trim() ? "" : "Type a command or add files.";
}

function commandLine() {
  const onkeydown = (event) => {
    const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    recalled.at = Math.min(recalled.commands.length, Math.max(0, recalled.at + step));
    event.target.value = form.command = recalled.commands[recalled.at] ?? "";
    store.onChange();
  };
  const why = whyNot();
  const nodes = format.counted(chosenIds().length, "node");
  return h(".card.command",
    h(".pair",
      h("input.grow", { type: "text", "aria-label": "Command", placeholder: "uptime", spellcheck: "false", autocapitalize: "off", autocomplete: "off", ...bound("command"), onkeydown }),
      h("button.primary", { type: "submit", disabled: Boolean(why), "aria-describedby": "why-not" }, form.files.length ? "Deploy" : "Run")),
    h("p.muted", { id: "why-not" }, why || (form.files.length ? `Copies the files to ${nodes}${form.command.trim() && ", then runs the command"}.` : `Runs with sh on ${nodes}.`)));
}

async function start(event) {
  event.preventDefault();
  if (whyNot()) return;
  const { files, directory, overwrite, service, command } = form;
  const order = { nodes: chosenIds(), directory, overwrite, service, command };
  sending = 0;
  store.onChange();
  try {
    if (files.length) order.upload = await upload(files, change((share) => sending != null && (sending = share)));
    if (await act("run", order)) {
      if (command) recalled.at = recalled.commands.push(command);
      if (matchMedia("(max-width: 1000px)").matches) document.querySelector(".command")?.scrollIntoView();
      // Files are sent once, and later commands run beside them.
      if (files.length) Object.assign(form, { files: [], sent: files, directory: directory || "~" });
      else form.command = "";
    }
  } catch (error) {
    notify(error.message);
  }
  sending = null;
  store.onChange();
}

function runCard(run, index) {
  const going = run.targets.some(isGoing);
  const isOpen = toggled.get(run.number) ?? (going || index === 0);
  const files = run.files.length > 2 ? `${run.files[0]} and ${run.files.length - 1} more` : run.files.join(", ");
  const states = run.targets.map((target) => target.state);
  const census = [...new Set(states)].map((state) => `${states.filter((one) => one === state).length} ${state}`);
  return h("article.card.run", { key: run.number },
    h("header",
      button([run.files.length > 0 && `${files}${run.command && " → "}`, h("code", run.command)],
        change(() => toggled.set(run.number, !isOpen)), { class: "disclose line grow", "aria-expanded": String(isOpen), title: run.command }),
      h("span.muted.census", census.join(", "), ` · ${format.clock(run.time)}`),
      going ? button("Stop", () => act("stop", { run: run.number }), { class: "small danger" })
        : button("Close", () => act("dismiss", { run: run.number }), { class: "small" })),
    isOpen && h(".targets", run.targets.map((target) => targetPanel(run, target))));
}

function targetPanel(run, target) {
  const isSending = target.state === "sending";
  const stop = () => act("stop", { run: run.number, node: target.id });
  return h("section.target", { "aria-label": target.name },
    h("header",
      h("strong.line", target.name), badge(target.state),
      isSending && [meter(target.fraction, "blue"), format.percent(target.fraction)],
      h("span.grow"),
      target.state === "running" && run.targets.length > 1 && button("Stop here", stop, { class: "small", "aria-label": `Stop on ${target.name}` })),
    target.note && h("p", { class: target.state === "failed" ? "bad" : "muted" }, target.note),
    target.is_cut && h("p.note", "This is the end of the output. ", h("a", { href: url("api/log", { job: target.job }), target: "_blank" }, "Open the log"), ", which has the last 1 MiB."),
    (target.output.length > 0 || target.state === "running") && terminal(`Output of ${target.name}`,
      target.output.map(([stream, text]) => h("span", { class: stream === 2 && "stderr" }, format.plain(text)))));
}
