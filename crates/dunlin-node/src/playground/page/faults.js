// faults.js: the buttons that break something, and the list with the sentence about each fault.
import { act } from "./api.js";
import { selectedClients, selectedName } from "./clients.js";
import { byId, clock, make, onButton, update } from "./dom.js";

const [ofClients, ofGate] = [byId("client-faults"), byId("gate-faults")];

/** @param {import("./api.js").View} view */
export function showFaults({ faults, nodes, is_gate_busy }) {
  byId("fault-target").textContent = selectedName() ?? "Clients";
  for (const element of ofGate.querySelectorAll(":scope > :not(p)")) element.toggleAttribute("hidden", nodes.length === 0);
  for (const button of ofGate.querySelectorAll("button")) button.ariaDisabled = String(is_gate_busy);
  const lines = faults.toReversed().map(({ id, at_ms, value: { action, sentence } }) => {
    const result = make("span", { class: sentence === null ? "waiting" : "sentence" }, sentence ?? "in progress…");
    return make("li", { "data-key": id }, clock(at_ms, 0), make("p", {}, action ? make("b", {}, `${action}: `) : "", result));
  });
  const hint = make("li", { class: "hint", "data-key": "hint" }, "After each fault, one sentence here says what the clients experienced.");
  update(byId("events"), lines.length ? lines : [hint]);
}

/**
 * @param {HTMLButtonElement} button
 * @param {string} action
 * @param {object} [fields]
 */
async function cause(button, action, fields) {
  const amount = button.closest(".pair")?.querySelector("input");
  if (amount && !amount.reportValidity()) return;
  const { fault: kind, node } = button.dataset;
  const fault = { kind, ...(node && { node: Number(node) }), ...(amount && { [amount.name]: amount.valueAsNumber }) };
  byId("refusal").textContent = await act(action, { fault, ...fields }).then(() => "", (error) => error.message);
  byId("events").scrollTop = 0;
}

for (const area of [ofGate, byId("room-list")]) onButton(area, (button) => cause(button, "break-gate"));
onButton(ofClients, (button) => {
  const clients = selectedClients().map(({ id }) => id);
  cause(button, "break-clients", { clients: button.dataset.fault === "log-in-twice" ? clients.slice(0, 1) : clients });
});
