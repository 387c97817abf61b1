"use strict";
// Keeps the page current, and says so if it is not. Without this script a view loads itself again every ten seconds.

const ASK_MS = 1000; // How often a tab asks for news.
const ANSWER_MS = 3000; // With ASK_MS, a silent host is named within 4 s.
const note = document.getElementById("connection");
const main = document.querySelector("main");

// What somebody has folded or unfolded stays so when its section is replaced.
const folds = new Map();
addEventListener("click", (event) => {
  const fold = event.target.closest("a") ? null : event.target.closest("summary")?.parentElement;
  if (fold) folds.set(fold.id, !fold.open);
});

// As cluster_html.py searches, while somebody types.
function search() {
  const field = document.getElementById("find");
  const list = document.getElementById("services");
  if (!field || !list) return;
  const word = field.value.trim().toLowerCase();
  const has = (line) => line.querySelector(".facts").textContent.toLowerCase().includes(word);
  let found = 0;
  for (const line of list.querySelectorAll(":scope > ul > li, .rest > ul > li")) {
    const members = [...line.querySelectorAll("li")];
    const isWhole = has(line);
    for (const member of members) member.hidden = !isWhole && !has(member);
    line.hidden = !isWhole && members.every((member) => member.hidden);
    found += line.hidden ? 0 : 1;
  }
  for (const fold of list.querySelectorAll("details")) {
    fold.dataset.was ??= fold.open;
    fold.open = word !== "" || fold.dataset.was === "true";
    if (!word) delete fold.dataset.was;
  }
  document.getElementById("found").value = word ? `${found} found` : "";
}

// Replaces one section, and keeps the user's folds and focus.
function put(fresh) {
  const old = document.getElementById(fresh.id);
  for (const fold of fresh.querySelectorAll("details")) if (folds.has(fold.id)) fold.open = folds.get(fold.id);
  if (fresh.hasAttribute("data-keep") || old.isEqualNode(fresh)) return;
  const link = old.contains(document.activeElement) ? document.activeElement.getAttribute("href") : null;
  old.replaceWith(fresh);
  if (link) [...fresh.querySelectorAll("a")].find((a) => a.getAttribute("href") === link)?.focus();
}

function update(fresh) {
  const parts = (within) => [...within.querySelectorAll("section[id], #services")];
  const ids = (within) => parts(within).map((part) => part.id).join();
  const content = fresh.querySelector("main");
  if (ids(main) && ids(main) === ids(content)) parts(content).forEach(put);
  else main.replaceChildren(...content.children);
  document.title = fresh.title;
  search();
}

// Says why the page may be wrong. The headline goes too, because it is all that many people read.
function warn(text) {
  note.hidden = !text;
  if (note.textContent !== text) note.textContent = text;
  document.title = (text ? "? " : "") + document.title.replace(/^\? /, "");
  const headline = document.querySelector("#state h1");
  if (text && headline) {
    headline.textContent = "The state is unknown";
    document.title = "? The state is unknown";
  }
}

async function follow() {
  const {node} = main.dataset;
  const isView = "version" in main.dataset;
  let seen = main.dataset.version ?? "";
  let shown = seen;
  let heardAt = ""; // The node's own time, as everywhere on the page.
  let currentMs = Date.now(); // When the page was last known to be current.
  let trouble = "";
  let isLoading = false;

  const tell = () => {
    const isLate = isView && Date.now() - currentMs > ASK_MS + ANSWER_MS;
    warn(trouble || (isLate ? "This page is stale. It is being brought up to date." : ""));
    if (!note.hidden) shown = "";
  };
  // A hidden tab shows only its title, and only that of the overview says anything.
  const load = async () => {
    if (!isView || isLoading || trouble || shown === seen || (document.hidden && location.pathname !== "/")) return;
    isLoading = true;
    const wanted = seen;
    const address = new URL(location);
    address.searchParams.set("update", "");
    const html = await fetch(address).then((answer) => answer.status === 403 ? "" : answer.text()).catch(() => "");
    isLoading = false;
    if (!html || trouble) return;
    update(new DOMParser().parseFromString(html, "text/html"));
    [shown, currentMs] = [wanted, Date.now()];
    tell();
    load();
  };
  addEventListener("visibilitychange", () => {
    tell();
    load();
  });

  for (;;) {
    const askedMs = Date.now();
    const signal = AbortSignal.timeout(ANSWER_MS);
    const news = await fetch(`/news?seen=${seen}`, {signal}).then((answer) => answer.json()).catch(() => null);
    if (news?.is_logged_out && isView) return location.reload();
    const since = heardAt && ` since ${heardAt}`;
    const isNew = news?.version !== undefined && news.version !== seen;
    if (!news) {
      trouble = `No connection to ${node}${since}: this page is stale. Try the page of another node.`;
    } else if (news.ended) {
      trouble = `${news.ended} This page is stale. Log in again with crm web open.`;
    } else if (news.is_manager_silent) {
      trouble = `The cluster's manager on ${node} has not answered${since}: this page is stale. Try the page of another node.`;
    } else {
      [trouble, heardAt] = ["", news.at];
      if (shown === seen) currentMs = Date.now();
    }
    seen = news?.version ?? seen;
    tell();
    load();
    if (!isNew) await new Promise((resolve) => setTimeout(resolve, askedMs + ASK_MS - Date.now()));
  }
}

// Below what somebody types: the words that can follow, as TAB gives them in crm.
function offer(field, list) {
  let isAsking = false;
  let isStale = false;
  const put = (word) => {
    const at = field.selectionStart;
    const begun = field.value.slice(0, at).match(/\S*$/)[0];
    field.setRangeText(word.endsWith("=") ? word : `${word} `, at - begun.length, at, "end");
    field.focus();
    ask();
  };
  const button = (word) => {
    const made = document.createElement("button");
    made.type = "button";
    made.className = "quiet";
    made.textContent = word;
    made.addEventListener("click", () => put(word));
    return made;
  };
  const ask = async () => {
    isStale = isAsking;
    if (isAsking) return;
    isAsking = true;
    const line = field.value.slice(0, field.selectionStart).split(/(?<!\\)\n/).pop().replaceAll("\\\n", " ");
    const answer = await fetch(`/words?${new URLSearchParams({line})}`).catch(() => null);
    const {words, about} = answer?.ok ? await answer.json() : {words: [], about: ""};
    list.replaceChildren(about, ...words.map(button));
    isAsking = false;
    if (isStale) ask();
  };
  field.addEventListener("input", ask);
  ask();
}
if (document.getElementById("words")) offer(document.getElementById("text"), document.getElementById("words"));

// A ticket stands behind #, so that it is in no log and no Referer. The server says what is wrong with a damaged one.
const isTicket = () => location.pathname === "/" && /^#[a-z2-7]{1,4}(-|$)/.test(location.hash);
const login = document.getElementById("login");
if (login && isTicket()) {
  login.elements.ticket.value = location.hash.slice(1);
  history.replaceState(null, "", "/");
  login.requestSubmit();
} else if (main.dataset.node) {
  if (isTicket()) history.replaceState(null, "", "/");
  follow();
  addEventListener("input", (event) => event.target.id === "find" && search());
}
// A link that is opened where the page is open already changes nothing but the part behind #.
addEventListener("hashchange", () => isTicket() && location.reload());
