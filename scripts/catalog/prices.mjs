// Converts the prices of both lists to entries of a price book (manifest.Price), with token prices per million.
//
// The common form is that of genai-prices: a rate is a number or {base, tiers: [{start, price}]}, and a set of rates
// is an object with keys such as input_mtok.

// usageClasses maps a key of genai-prices to a usage class, and to the number of that class's units in the key's unit.
const usageClasses = {
  input_mtok: ["input"],
  output_mtok: ["output"],
  cache_read_mtok: ["cache_read"],
  cache_write_mtok: ["cache_write"],
  cache_write_1h_mtok: ["cache_write_hour"],
  output_reasoning_mtok: ["reasoning"],
  input_audio_mtok: ["audio_input"],
  input_image_mtok: ["image_input"],
  output_audio_mtok: ["audio_output"],
  output_image_mtok: ["image_output"],
  audio_hours: ["audio_seconds", 3600],
  web_searches_kcount: ["web_searches", 1000],
};

// ignoredKeys have no usage class. Cached audio and images are charged as cached text, file search is refused by
// default, and input_audio_hours repeats audio_hours. Any other unknown key leaves the model without a price.
const ignoredKeys = ["cache_audio_read_mtok", "cache_image_read_mtok", "storage_searches_kcount", "input_audio_hours"];

const serviceTiers = ["batch", "fast", "flex", "priority"];

const rateAt = (rate, promptTokens) => rate?.tiers?.findLast((t) => t.start < promptTokens)?.price ?? rate?.base ?? rate;
const thresholds = (rates) => [...new Set(Object.values(rates).flatMap((rate) => rate?.tiers?.map((t) => t.start) ?? []))];
const startDate = (entry) => entry.constraint?.start_date ?? "";
const tierOf = (variant) => variant.when.service_tier ?? variant.when.processing;

// basePrices returns the input and output price of a short prompt.
export const basePrices = (rates) => [rateAt(rates.input_mtok, 0) ?? 0, rateAt(rates.output_mtok, 0) ?? 0];

// decimal formats an amount, rounded up to the given number of decimal places. A price book holds whole pico-dollars per
// token or unit, and rounding up keeps a budget from being undercounted.
function decimal(amount, places) {
  const scaled = Number((amount * 10 ** places).toPrecision(14)); // removes floating-point noise
  return (Math.ceil(scaled) / 10 ** places).toFixed(places).replace(/\.?0+$/, "");
}

// latest returns the entry with the latest start on or before the date.
function latest(entries, date) {
  const started = entries.filter((entry) => startDate(entry) <= date);
  return started.toSorted((a, b) => startDate(a).localeCompare(startDate(b))).at(-1);
}

const priceHistory = (model) => (Array.isArray(model.prices) ? model.prices : [{ prices: model.prices }]);

// standardRates returns a model's rates for the standard tier on a date. A price book has no time of day, so a model
// with peak hours gets its peak rates.
export function standardRates(model, date) {
  const daily = priceHistory(model).filter((entry) => entry.constraint?.type === "time_of_date");
  const dated = priceHistory(model).filter((entry) => !daily.includes(entry));
  const candidates = [latest(dated, date), ...daily].map((entry) => entry.prices);
  return candidates.toSorted((a, b) => basePrices(b)[0] - basePrices(a)[0])[0];
}

// unsupportedKeys returns the keys of rates that a price book cannot express.
export const unsupportedKeys = (rates) => Object.keys(rates).filter((key) => !usageClasses[key] && !ignoredKeys.includes(key));

// covers reports whether detailed has the same prices as simple, for all usage classes and thresholds that simple has.
export function covers(detailed, simple) {
  // pi-ai repeats the input price for a class without a price of its own.
  const isEqualAt = (size) =>
    Object.keys(simple).every((key) => rateAt(simple[key], size) === rateAt(detailed[key] ?? detailed.input_mtok, size));
  return [0, ...thresholds(simple)].every((start) => isEqualAt(start + 1));
}

// fromPiAI converts a model of pi-ai to the form of genai-prices. pi-ai writes 0 for a price that it does not have.
export function fromPiAI({ id, cost }) {
  const rate = (field, factor = 1) => ({
    base: cost[field] * factor,
    tiers: (cost.tiers ?? []).map((tier) => ({ start: tier.inputTokensAbove, price: tier[field] * factor })),
  });
  const fields = { input_mtok: "input", output_mtok: "output", cache_read_mtok: "cacheRead", cache_write_mtok: "cacheWrite" };
  const known = Object.entries(fields).filter(([, field]) => cost[field] > 0);
  const prices = Object.fromEntries(known.map(([key, field]) => [key, rate(field)]));

  // For every Claude model, a one-hour cache write costs twice the input price; see
  // https://platform.claude.com/docs/en/build-with-claude/prompt-caching#pricing.
  const derived = id.includes("claude-") && prices.cache_write_mtok ? { cache_write_1h_mtok: rate("input", 2) } : {};
  return { listed: prices, prices: { ...prices, ...derived } };
}

// entry returns the price book entry for prompts with more than `above` tokens.
function entry(rates, above) {
  // Embeddings have no output, and audio that is priced by duration has no tokens.
  const price = { input: "0", output: "0" };
  for (const [key, [usageClass, units]] of Object.entries(usageClasses)) {
    const amount = rateAt(rates[key], above + 1);
    if (amount !== undefined) {
      price[usageClass] = units ? decimal(amount / units, 12) : decimal(amount, 6);
    }
  }
  return price;
}

// entriesOn returns one entry for each combination of service tier and prompt size on a date, as a price book requires.
function entriesOn(model, date) {
  const standard = standardRates(model, date);
  const ratesByTier = new Map([["", standard]]);
  for (const tier of serviceTiers) {
    const variant = latest(model.price_variants?.filter((v) => tierOf(v) === tier) ?? [], date);
    if (variant) {
      ratesByTier.set(tier, { ...standard, ...variant.prices });
    }
  }

  const sizes = [...new Set([0, ...[...ratesByTier.values()].flatMap(thresholds)])].sort((a, b) => a - b);
  return [...ratesByTier].flatMap(([tier, rates]) =>
    sizes.map((above) => ({ tier: tier || undefined, above: above || undefined, ...entry(rates, above) })),
  );
}

// priceEntries returns the entries that apply on the date, followed by the changes that have been announced for later.
export function priceEntries(model, date) {
  const starts = [...priceHistory(model), ...(model.price_variants ?? [])].map(startDate);
  const changes = [...new Set(starts.filter((start) => start > date))].sort();
  return [undefined, ...changes].flatMap((from, i) =>
    entriesOn(model, from ?? date).map((price) => ({ from, until: changes[i], ...price })),
  );
}
