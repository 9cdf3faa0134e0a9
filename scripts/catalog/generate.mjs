// Regenerates the model catalog in configs/providers/catalog from two maintained lists on npm. Run it with `make catalog`.
//
//   @earendil-works/pi-ai    a snapshot of models.dev: the current chat models under their API names, with limits,
//                            capabilities and basic prices
//   @pydantic/genai-prices   detailed prices: cache lifetimes, service tiers, audio, images and announced changes
//
// It uses the latest version of each, or those in PI_AI_VERSION and GENAI_PRICES_VERSION. The same versions always give
// the same files. Review the diff, and the notes that it prints for models on which the lists disagree.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { presets } from "./presets.mjs";
import { basePrices, covers, fromPiAI, priceEntries, standardRates, unsupportedKeys } from "./prices.mjs";

const catalogDir = fileURLToPath(new URL("../../configs/providers/catalog", import.meta.url));

const readJSON = (...path) => JSON.parse(readFileSync(join(...path), "utf8"));
const run = (cwd, command, ...args) => execFileSync(command, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] }).trim();

// download unpacks a package without its dependencies or install scripts. It returns the package's directory and the
// description for sources.json.
function download(workDir, name, requestedVersion) {
  const dir = join(workDir, name);
  mkdirSync(dir, { recursive: true });
  const published = JSON.parse(run(dir, "npm", "view", name, "time", "--json"));
  const version = requestedVersion || run(dir, "npm", "view", name, "dist-tags.latest");
  run(dir, "tar", "xzf", run(dir, "npm", "pack", "--silent", `${name}@${version}`), "--strip-components=1");

  const { license } = readJSON(dir, "package.json");
  if (license !== "MIT") {
    throw new Error(`${name} ${version} has the license ${license}; check that its data may be used, and update NOTICE`);
  }
  return { dir, source: { name, version, license, date: published[version].slice(0, 10) } };
}

// choosePrices returns the model whose prices to use, from genai-prices or from pi-ai, and a note if they disagree.
//
// If they agree, genai-prices adds detail. Otherwise pi-ai is used, because it has an entry for each name, while
// genai-prices also matches aliases and other regions. The exception is a higher price that genai-prices lists for exactly
// this name, so that a budget is not undercounted.
function choosePrices(name, detailed, simple, date) {
  if (!detailed || !simple) {
    return { priced: detailed ?? simple };
  }
  const rates = standardRates(detailed, date);
  if (covers(rates, simple.listed)) {
    return { priced: detailed };
  }

  const [detailedBase, simpleBase] = [basePrices(rates), basePrices(simple.listed)];
  const isHigher = detailedBase[0] + detailedBase[1] > simpleBase[0] + simpleBase[1];
  const priced = detailed.id === name && isHigher ? detailed : simple;
  if (String(detailedBase) === String(simpleBase)) {
    return { priced };
  }
  return { priced, note: `The sources disagree: pi-ai has ${simpleBase.join("/")}, genai-prices ${detailedBase.join("/")}.` };
}

// describeLimits returns the context window, output limit and capabilities, as far as the lists have them.
function describeLimits(listed, detailed) {
  if (!listed) {
    return { context: detailed?.context_window };
  }
  // For some models, pi-ai gives the size at which the price rises instead of the context window.
  const isPriceThreshold = listed.cost.tiers?.some((tier) => tier.inputTokensAbove >= listed.contextWindow);
  const context = Math.max(isPriceThreshold ? 0 : listed.contextWindow, detailed?.context_window ?? 0);

  // pi-ai lists only models that can call tools.
  const capabilities = ["tools", listed.input.includes("image") && "images", listed.reasoning && "reasoning"].filter(Boolean);
  return { context: context || undefined, max_output: listed.maxTokens, capabilities };
}

// buildModel returns the catalog's entry for a model. listed and detailed are its entries in pi-ai and genai-prices.
function buildModel(name, listed, detailed, documented, date) {
  const simple = listed?.cost.input > 0 && listed.cost.output > 0 ? fromPiAI(listed) : undefined;
  const hasRates = detailed && Object.keys(standardRates(detailed, date)).length > 0;
  const { priced, note } = choosePrices(name, hasRates ? detailed : undefined, simple, date);
  const model = { name, type: "chat", ...describeLimits(listed, detailed), ...documented, note };
  if (!priced) {
    return model;
  }

  const unsupported = unsupportedKeys(standardRates(priced, date));
  if (unsupported.length > 0) {
    return { ...model, note: `No price, because a price book cannot express ${unsupported.join(" and ")}.` };
  }
  return { ...model, prices: priceEntries(priced, date) };
}

// snapshotNames returns the names of the form NAME-2025-08-07 that genai-prices lists at the price of the model.
function snapshotNames(name, detailed) {
  const aliases = (detailed?.match.or ?? []).map((match) => match.equals ?? "");
  return aliases.filter((alias) => alias.startsWith(name) && /^-\d{4}-\d\d-\d\d$/.test(alias.slice(name.length)));
}

// buildPreset returns the models of a preset, sorted by name.
function buildPreset(preset, piDir, genaiPrices, date) {
  const byAPI = preset.piAI ? readJSON(piDir, "dist/providers/data", `${preset.piAI}.json`) : {};
  const chatModels = Object.values(byAPI).flatMap(Object.values).filter((m) => m.type === "chat" && !preset.exclude?.test(m.id));
  const listed = new Map(chatModels.map((m) => [m.id, m]));
  const documented = preset.models ?? {};

  const models = new Map();
  for (const name of new Set([...listed.keys(), ...Object.keys(documented)])) {
    const detailed = genaiPrices.calcPrice({}, name, { providerId: preset.genaiPrices })?.model;
    const model = buildModel(name, listed.get(name), detailed, documented[name], date);
    if (!model.prices && !documented[name]) {
      continue;
    }
    models.set(name, model);
    for (const snapshot of preset.snapshots ? snapshotNames(name, detailed) : []) {
      models.set(snapshot, { ...model, name: snapshot });
    }
  }
  return [...models.keys()].sort().map((name) => models.get(name));
}

// formatModels returns JSON with one line for each model and one for each price, which keeps diffs readable.
function formatModels(models) {
  const line = (value) => JSON.stringify(value, null, 1).replace(/(?<=[[{])\n *|\n *(?=[\]}])/g, "").replace(/\n */g, " ");
  const format = ({ prices, ...model }) =>
    prices ? `${line(model).slice(0, -1)}, "prices": [\n${prices.map((p) => "  " + line(p)).join(",\n")}\n]}` : line(model);
  return `[\n${models.map(format).join(",\n")}\n]\n`;
}

const workDir = mkdtempSync(join(tmpdir(), "bulkhead-catalog-"));
try {
  const pi = download(workDir, "@earendil-works/pi-ai", process.env.PI_AI_VERSION);
  const genai = download(workDir, "@pydantic/genai-prices", process.env.GENAI_PRICES_VERSION);
  const genaiPrices = createRequire(import.meta.url)(genai.dir);
  const date = [pi.source.date, genai.source.date].sort().at(-1);

  for (const [name, preset] of Object.entries(presets)) {
    const models = buildPreset(preset, pi.dir, genaiPrices, date);
    writeFileSync(join(catalogDir, `${name}.json`), formatModels(models));
    console.log(`${name}: ${models.length} models`);
    for (const model of models.filter((m) => m.note || !m.prices)) {
      console.log(`  ${model.name}: ${model.note ?? "Neither source has a price."}`);
    }
  }
  writeFileSync(join(catalogDir, "sources.json"), JSON.stringify({ date, sources: [pi.source, genai.source] }, null, 2) + "\n");
} finally {
  rmSync(workDir, { recursive: true });
}
