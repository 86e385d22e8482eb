// The tab Files: the space that the mesh's files take, missing copies, and one folder.

import { h } from "./dom.js";
import * as format from "./format.js";
import { store } from "./store.js";
import { empty, pager, table, topicError, waiting } from "./widgets.js";

const link = (path) => `#/files/${encodeURIComponent(path)}`;

function folderOf([encoded]) {
  try {
    return decodeURIComponent(encoded ?? "/");
  } catch {
    return "/";
  }
}

function copies(row) {
  if (row.is_dir) return "";
  const kind = row.present >= row.copies ? "muted" : row.present ? "warning" : "bad";
  return h("span", { class: kind }, `${row.present} of ${row.copies}`);
}

const COLUMNS = [
  { title: "Name", class: "prose", cell: (row) => (row.is_dir ? h("a", { href: link(row.path) }, `${row.name}/`) : row.name) },
  { title: "Size", class: "number", cell: (row) => (row.is_dir ? "" : format.bytes(row.size)) },
  { title: "Copies", class: "number", cell: copies },
];

function tiles(usage) {
  const tile = (title, value, note, kind = "muted") =>
    h(".card.tile", h("h2", title), h("p", h("strong", value), " ", h("span", { class: kind }, note)));
  return h("section.tiles", { "aria-label": "All files" },
    tile("Size", format.bytes(usage.size), `in ${format.counted(usage.files, "file")}`),
    tile("Stored", format.bytes(usage.stored), "with all copies"),
    tile("Missing copies of blocks", format.count(usage.missing), usage.missing > 0 && "swarm fs du --json names their files", usage.missing ? "warning" : "muted"),
    tile("Unreadable blocks", format.count(usage.lost), usage.lost > 0 && "swarm fs check names their files", usage.lost ? "bad" : "muted"));
}

let listing = {};

export function wish(args) {
  if (listing.path !== folderOf(args)) listing = { topic: "files", path: folderOf(args), first: 0 };
  return listing;
}

export function view(args) {
  const { usage, rows, found } = store.topic ?? {};
  const folder = folderOf(args);
  return [
    usage && tiles(usage),
    h(".toolbar",
      h("h1.grow", folder === "/" ? "Files" : folder),
      folder !== "/" && h("a", { href: link(folder.slice(0, folder.lastIndexOf("/")) || "/") }, "Up")),
    topicError() || (!rows && waiting()),
    rows?.length > 0 && table(COLUMNS, rows, { key: (row) => row.path }),
    pager(listing, found, undefined, false),
    rows?.length === 0 && empty("Nothing here. Add files with ", h("code", "swarm fs put"), "."),
  ];
}
