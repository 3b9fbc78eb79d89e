// game.js: the page of a table. The player keeps the seat when the connection is lost, the page is reloaded, or a node restarts.
import { connect } from "./dunlin.js";

/** @typedef {{ table: string, name: string }} Seat */
/** @typedef {{ id: string, name: string, points: number, is_away: boolean }} Player */
/** @typedef {{ round: number, word: string, seconds_left: number, players: Player[] }} View */

const $ = (id) => document.getElementById(id);
const CONNECTION = { connecting: "Connecting", connected: "Connected", dropped: "Reconnecting", closed: "" };

/** The client, while the player is at a table. */
let client = null;

$("join").addEventListener("submit", (event) => {
  event.preventDefault();
  play(Object.fromEntries(new FormData($("join"))));
});

$("answer").addEventListener("submit", async (event) => {
  event.preventDefault();
  const word = $("answer").elements.word.value;
  $("answer").reset();
  try {
    const isFirst = await client.request("Table.answer", word);
    showResult(isFirst ? "A point for you" : "Too late, or not the word", isFirst);
  } catch (error) {
    showResult(`The answer failed: ${error.message}`);
  }
});

$("leave").addEventListener("click", () => leave());

// A reloaded page returns to its table.
const stored = JSON.parse(sessionStorage.getItem("seat"));
if (stored) play(stored);

/** Connects, and takes a seat. @param {Seat} seat */
function play(seat) {
  client?.close();
  sessionStorage.setItem("seat", JSON.stringify(seat));
  $("error").textContent = "";
  $("table-name").textContent = `Table ${seat.table}`;
  let you = null;

  // `user` is for a login on the server. With `store` the session outlives the page.
  client = connect("./", { user: { name: seat.name }, reconnect: { maxDelay: 3000 }, resume: true, store: sessionStorage });
  showConnection(client.state);
  client.on("onTable", (view) => showTable(view, you));
  client.on("state", ({ state, reason }) => {
    showConnection(state);
    if (state === "closed" && reason.code !== "closed") leave(reason.message);
  });
  client.on("error", (error) => {
    // The client repeats failed attempts to connect, and the header shows that.
    if (client.state !== "connected") return;
    if (you === null) leave(error.message);
    else $("error").textContent = error.message;
  });

  const entered = (joined) => {
    you = joined.you;
    $("error").textContent = "";
    showTable(joined.view, you);
    showSeated(true);
  };
  // `stay` joins now, and again whenever the page may have missed something or has lost its table.
  client.stay("Table.join", seat, entered, { ended: (reason) => leave(`You have no seat any more: ${reason}`) });
}

/** Ends the session, which frees the seat at once. @param {string} [error] the reason, if the player did not ask to leave */
function leave(error = "") {
  client.close();
  sessionStorage.removeItem("seat");
  $("error").textContent = error;
  showResult("");
  showSeated(false);
}

/** @param {View} view @param {string} you */
function showTable({ round, word, seconds_left: seconds, players }, you) {
  $("round").textContent = `Round ${round}`;
  $("seconds").textContent = `${seconds} s`;
  $("time").value = seconds;
  // Screen readers announce each change of this element.
  if ($("word").textContent !== word) $("word").textContent = word;
  $("players").replaceChildren(
    ...players.map(({ id, name, points, is_away: isAway }) => {
      const mark = id === you ? "you" : isAway ? "away" : "";
      const row = element("li", mark);
      row.append(element("span", "name", name), element("span", "mark", mark), element("span", "points", points));
      return row;
    }),
  );
}

/** @param {boolean} isSeated */
function showSeated(isSeated) {
  if ($("join").hidden === isSeated) return;
  $("join").hidden = isSeated;
  $("table").hidden = $("leave").hidden = !isSeated;
  $(isSeated ? "answer" : "join").elements[0].focus();
}

/** @param {keyof CONNECTION} state */
function showConnection(state) {
  $("connection").textContent = CONNECTION[state];
  $("connection").className = state;
  $("table").classList.toggle("stale", state !== "connected");
}

let resultTimer;

/** Shows a text below the word for a moment. @param {string} text */
function showResult(text, isWon = false) {
  $("result").textContent = text;
  $("result").classList.toggle("won", isWon);
  clearTimeout(resultTimer);
  resultTimer = setTimeout(() => ($("result").textContent = ""), 3000);
}

/** @param {string} tag @param {string} className @param {string | number} [textContent] */
function element(tag, className, textContent = "") {
  return Object.assign(document.createElement(tag), { className, textContent });
}
