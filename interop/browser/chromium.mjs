// chromium.mjs: starts the browser for all harnesses. Importing it has no side effects.
import { chromium } from "playwright-core";

const FLAGS = [
  "--no-sandbox",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/**
 * Starts $CHROMIUM or /usr/bin/chromium with an empty profile, which is deleted when the browser closes.
 * @param {import("playwright-core").LaunchOptions} options
 */
export const launch = (options = {}) =>
  chromium.launch({ executablePath: process.env.CHROMIUM || "/usr/bin/chromium", args: FLAGS, ...options });
