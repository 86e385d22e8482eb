// What the page knows, and its connection to the server (see topics.py).

const HISTORY_S = 15 * 60;
const SILENCE_MS = 20000;
const RECONNECT_MS = 2000;

export const store = {
  mesh: "",
  readOnly: true,
  link: "connecting", // or "open" or "lost"
  view: null,
  history: [],
  topic: null, // the answer to the present wish
  notice: "",
  isTrouble: false, // whether the notice tells of a failure
  pending: new Set(), // the actions that have not been answered
  question: null,
  onChange: () => {},
};

/** Return the URL of a route of the server; the path of this module holds the token. */
export function url(path, query = {}) {
  const made = new URL(path, import.meta.url);
  made.search = new URLSearchParams(query);
  return made.href;
}

let socket = null;
let wished = { text: "", subject: "", serial: 0, merge: null };

/** Ask for a topic. The old answer stays visible while `subject` is the same; `merge` joins answers. */
export function wish(fields, subject, merge) {
  const text = JSON.stringify(fields);
  if (text === wished.text) return;
  if (subject !== wished.subject) store.topic = null;
  wished = { text, subject, serial: wished.serial, merge };
  refresh();
}

/** Have the present topic read again now. */
export function refresh() {
  if (socket?.readyState !== WebSocket.OPEN || !wished.text) return;
  wished.isAnswered = false;
  socket.send(JSON.stringify({ ...JSON.parse(wished.text), serial: ++wished.serial }));
}

function receive(message) {
  if (message.type === "hello") {
    Object.assign(store, { mesh: message.mesh, readOnly: message.read_only, history: message.history, link: "open" });
    refresh();
  } else if (message.type === "view") {
    const { time } = message.point;
    store.view = message;
    store.history = [...store.history.filter((old) => old.time < time && old.time > time - HISTORY_S), message.point];
  } else if (message.serial === wished.serial) {
    const before = wished.isAnswered ? store.topic : null;
    // During an election the mesh cannot answer for a moment; what it said last stays, under the error.
    store.topic = message.error ? { ...store.topic, ...message } : (wished.merge?.(before, message) ?? message);
    wished.isAnswered = true;
  }
  store.onChange();
}

export function connect() {
  const opened = (socket = new WebSocket(url("live").replace(/^http/, "ws")));
  let silence;
  const lose = () => {
    clearTimeout(silence);
    opened.onclose = opened.onmessage = null;
    opened.close();
    store.link = "lost";
    store.onChange();
    setTimeout(connect, RECONNECT_MS);
  };
  silence = setTimeout(lose, SILENCE_MS);
  opened.onclose = lose;
  opened.onmessage = (event) => {
    clearTimeout(silence);
    silence = setTimeout(lose, SILENCE_MS); // after Wi-Fi has dropped, a socket may never close
    receive(JSON.parse(event.data));
  };
}

let noticeTimer;

export function notify(text, isTrouble = true) {
  Object.assign(store, { notice: text, isTrouble });
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => notify(""), text && !isTrouble ? 12000 : 2 ** 30);
  store.onChange();
}

/** Return the JSON of a route; throw the server's line of text if it refuses. */
export async function request(path, query, options) {
  const response = await fetch(url(path, query), options).catch(() => {
    throw new Error("The dashboard does not answer. Is `swarm dashboard` still running?");
  });
  if (!response.ok) throw new Error((await response.text()).trim());
  return response.json();
}

/** Perform an action and return its answer; tell the user and return null if it fails, or is under way. */
export async function act(action, fields) {
  const body = JSON.stringify(fields);
  const key = action + body;
  if (store.pending.has(key)) return null;
  store.pending.add(key);
  notify("");
  try {
    const answer = await request(`api/${action}`, {}, { method: "POST", headers: { "content-type": "application/json" }, body });
    if (answer.notice) notify(answer.notice, false);
    refresh();
    return answer;
  } catch (error) {
    notify(error.message);
    return null;
  } finally {
    store.pending.delete(key);
    store.onChange();
  }
}

/** Ask before something that cannot be undone. */
export function confirmThen(text, label, then) {
  store.question = { text, label, then };
  store.onChange();
}

/** Return an event handler that changes some state and draws the page again. */
export const change = (apply) => (event) => {
  apply(event);
  store.onChange();
};
