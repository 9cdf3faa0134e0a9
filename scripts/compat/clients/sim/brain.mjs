// What a simulated model answers. Each simulator reads its own API strictly and asks here, so
// that the same conversation has the same answer whatever provider serves it.

import { createServer } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { next } from './task.mjs';

// Refusal is an error that the provider's API answers with; code, details and headers are for
// those that have them.
export class Refusal extends Error {
  constructor(status, message, type = 'invalid_request_error', { code = null, details, headers = {} } = {}) {
    super(message);
    Object.assign(this, { status, type, code, details, headers });
  }
}

// only refuses fields that the published API does not have.
export function only(object, allowed, path = '') {
  if (object === null || typeof object !== 'object' || Array.isArray(object)) throw new Refusal(400, `${path || 'body'}: must be an object`);
  for (const name of Object.keys(object)) {
    if (!allowed.includes(name)) throw new Refusal(400, `${path}${name}: Extra inputs are not permitted`);
  }
  return object;
}

export function need(ok, message) {
  if (!ok) throw new Refusal(400, message);
}

// sample returns the smallest value of a JSON schema.
export function sample(schema = {}) {
  if (schema.const !== undefined) return schema.const;
  if (schema.enum) return schema.enum[0];
  if (schema.anyOf) return sample(schema.anyOf[0]);
  const type = String(Array.isArray(schema.type) ? schema.type[0] : schema.type).toLowerCase();
  if (type === 'object') return Object.fromEntries(Object.entries(schema.properties ?? {}).map(([name, s]) => [name, sample(s)]));
  if (type === 'array') return schema.items ? [sample(schema.items)] : [];
  return { string: 'Rome', integer: 7, number: 7.5, boolean: true }[type] ?? null;
}

// anyObject is what a model writes that is asked for JSON of no certain form.
export const anyObject = { type: 'object', properties: { city: { type: 'string' } } };

// decide returns { text, calls, thinking, cut } for a turn: prompt is the text of the person's
// last message, results are the outputs of the tools called since, tools are { name, schema },
// and history is the conversation as the provider got it. The text is cut at max tokens.
// Refusals are those of the provider, by the words that a prompt asks for them with. WINDOW
// in the environment is how many tokens a conversation may have.
export function decide({ max, refusals = {}, ...turn }) {
  for (const [words, refusal] of Object.entries(refusals)) if (turn.prompt.includes(words)) throw new Refusal(...refusal);
  if (tokens(turn.history) > (process.env.WINDOW ?? Infinity)) throw new Refusal(...refusals['too much']);
  const say = speak(turn);
  const cut = say.text.length > 4 * max;
  return { thinking: turn.prompt.includes('think') ? 'They want me to think.' : '', ...say, cut, text: cut ? say.text.slice(0, 4 * max) : say.text };
}

function speak({ prompt, results = [], tools = [], forced, schema, image, document, history }) {
  const words = prompt.trim().split(/\s+/).slice(-12).join(' ');
  if (schema) return { text: JSON.stringify(sample(schema)), calls: [] };
  const work = next(history, tools);
  if (work) return work;
  if (results.length) return { text: `The tools say: ${results.join(' and ').slice(0, 200)}`, calls: [] };
  if (forced) return { text: '', calls: [{ name: tools[0].name, args: sample(tools[0].schema) }] };
  const weather = prompt.includes('weather') && tools.find((t) => t.name.includes('weather'));
  if (weather) {
    const cities = prompt.includes('both') ? ['Rome', 'Oslo'] : ['Rome'];
    const [field = 'city'] = Object.keys(weather.schema?.properties ?? {});
    return { text: '', calls: cities.map((city) => ({ name: weather.name, args: { [field]: city } })) };
  }
  return { text: `${image ? 'I see a picture. ' : ''}${document ? 'I read a document. ' : ''}You said: ${words}`, calls: [] };
}

export const tokens = (value) => Math.max(1, Math.ceil(JSON.stringify(value ?? '').length / 4));

// pieces cuts a text as providers do, also inside words.
export const pieces = (text) => text.match(/[\s\S]{1,7}/g) ?? [];

// breakOff ends the connection after a few events.
function breakOff(res) {
  const write = res.write.bind(res);
  let left = 6;
  res.write = (event) => {
    if (left-- > 0) write(event);
    if (left === 0) {
      res.socket.destroySoon();
      res.end = () => {};
    }
  };
}

// serve starts a simulator on a free port of loopback. handle gets { method, url, headers,
// body } and a response; fail returns the body for a Refusal that it throws.
export function serve(handle, fail) {
  const seen = [];
  const server = createServer(async (req, res) => {
    try {
      const chunks = [];
      for await (const chunk of req) chunks.push(chunk);
      let raw = Buffer.concat(chunks);
      if (req.headers['content-encoding'] === 'gzip') raw = gunzipSync(raw);
      const json = (req.headers['content-type'] ?? '').startsWith('application/json');
      const body = json && raw.length ? JSON.parse(raw) : undefined;
      const url = new URL(req.url, 'http://sim');
      seen.push({ method: req.method, path: url.pathname, body });
      if (raw.includes('breaks off')) breakOff(res);
      await handle({ method: req.method, url, headers: req.headers, body, raw, rawURL: req.url }, res);
    } catch (error) {
      const refusal = error instanceof Refusal ? error : new Refusal(500, String(error.stack), 'api_error');
      seen.push({ refused: refusal.message });
      const body = JSON.stringify(fail(refusal, res));
      if (!res.headersSent) res.writeHead(refusal.status, { 'content-type': 'application/json', ...refusal.headers });
      res.end(body);
    }
  });
  server.keepAliveTimeout = 60_000; // as load balancers in front of providers
  return new Promise((resolve) => {
    server.listen(0, '127.0.0.1', () => resolve({ port: server.address().port, seen, close: () => server.close() }));
  });
}

export function reply(res, body, headers = {}) {
  res.writeHead(200, { 'content-type': 'application/json', ...headers });
  res.end(JSON.stringify(body));
}

export function events(res) {
  res.writeHead(200, { 'content-type': 'text/event-stream; charset=utf-8' });
  return (data, name) => res.write(`${name ? `event: ${name}\n` : ''}data: ${typeof data === 'string' ? data : JSON.stringify(data)}\n\n`);
}
