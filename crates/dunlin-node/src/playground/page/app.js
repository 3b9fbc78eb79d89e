// app.js: reads the view several times a second and gives it to the areas; also the header and the tabs.
import { readProject, readView } from "./api.js";
import { offerChannels, showChannels } from "./channels.js";
import { selectedClients, showClients } from "./clients.js";
import { byId, counted, dot, make, muted, onButton, update } from "./dom.js";
import { showFaults } from "./faults.js";
import { forgetLines, linesQuery, showExchanges, showLines, showRooms } from "./lists.js";
import { offerRoutes, showSender } from "./routes.js";
import { showState } from "./state.js";

/** The pause between two views. */
const PAUSE_MS = 200;

/** @type {Record<string, (view: import("./api.js").View, project: import("./api.js").Project) => void>} */
const AREAS = { live: showLines, state: showState, http: showExchanges, rooms: showRooms, channels: showChannels };
const NAMES = Object.keys(AREAS);

/** @type {Record<string, string>} */
const TONES = { up: "good", down: "bad" };

let area = "live";

/** @param {string} name */
function openArea(name) {
  area = name;
  history.replaceState(null, "", `#${name}`);
  for (const other of NAMES) {
    byId(other).hidden = other !== name;
    Object.assign(byId(`tab-${other}`), { ariaSelected: String(other === name), tabIndex: other === name ? 0 : -1 });
  }
}

onButton(byId("tabs"), (tab) => openArea(tab.id.replace("tab-", "")));
byId("tabs").addEventListener("keydown", (event) => {
  const index = NAMES.indexOf(area);
  const next = { ArrowLeft: index - 1, ArrowRight: (index + 1) % NAMES.length, Home: 0, End: -1 }[event.key];
  if (next === undefined) return;
  event.preventDefault();
  openArea(NAMES.at(next) ?? area);
  byId(`tab-${area}`).focus();
});

async function loadProject() {
  const project = await readProject();
  byId("name").textContent = project.name || "dunlin";
  document.title = `${project.name} · dunlin playground`;
  byId("url").textContent = project.url;
  Object.assign(byId("admin"), { href: project.admin ?? "", hidden: !project.admin });
  forgetLines();
  offerRoutes(project);
  offerChannels(project);
  return project;
}

/** @param {import("./api.js").View} view */
function showNodes({ nodes }) {
  const pills = nodes.map(({ name, phase, sessions }) =>
    make("li", { class: "pill" }, dot(TONES[phase] ?? "warn"), name, muted(phase === "up" ? counted(sessions, "session") : phase)),
  );
  update(byId("nodes"), pills);
}

async function follow() {
  let edition, project;
  for (; ; await new Promise((resolve) => setTimeout(resolve, PAUSE_MS))) {
    const [shown, lines, [first]] = [area, linesQuery(), selectedClients()];
    const view = await readView({ area: shown, ...lines, ...(first && { first: String(first.id) }) }).catch(() => null);
    if (view && view.edition !== edition) project = await loadProject().catch(() => null);
    byId("stopped").hidden = Boolean(view && project);
    if (!view || !project) continue;
    edition = view.edition;
    showNodes(view);
    showClients(view);
    showSender();
    showFaults(view);
    // The filter may have changed in the meantime.
    if (JSON.stringify(lines) === JSON.stringify(linesQuery())) AREAS[shown](view, project);
  }
}

byId("icon", HTMLLinkElement).href = `data:image/svg+xml,${encodeURIComponent(byId("logo").outerHTML)}`;
openArea(NAMES.find((name) => location.hash === `#${name}`) ?? area);
follow();
