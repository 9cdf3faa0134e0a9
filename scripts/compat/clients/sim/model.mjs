// The behavior that all simulated providers share. Each simulator validates its own API strictly and
// then calls decide, so the same conversation gets the same response from every provider.

import { createServer } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { next } from './task.mjs';

// ApiError is an error response of a provider. Only some APIs use code, details and headers.
export class ApiError extends Error {
  constructor(status, message, type = 'invalid_request_error', { code = null, details, headers = {} } = {}) {
    super(message);
    Object.assign(this, { status, type, code, details, headers });
  }
}

// allowOnly throws an ApiError if object has a field that is not in allowed.
export function allowOnly(object, allowed, path = '') {
  if (object === null || typeof object !== 'object' || Array.isArray(object))
    throw new ApiError(400, `${path || 'body'}: must be an object`);
  for (const name of Object.keys(object)) {
    if (!allowed.includes(name)) throw new ApiError(400, `${path}${name}: Extra inputs are not permitted`);
  }
  return object;
}

// validate throws an ApiError with status 400 unless ok is true.
export function validate(ok, message) {
  if (!ok) throw new ApiError(400, message);
}

// sample returns a minimal value that satisfies a JSON schema.
export function sample(schema = {}) {
  if (schema.const !== undefined) return schema.const;
  if (schema.enum) return schema.enum[0];
  if (schema.anyOf) return sample(schema.anyOf[0]);
  const type = String(Array.isArray(schema.type) ? schema.type[0] : schema.type).toLowerCase();
  if (type === 'object')
    return Object.fromEntries(Object.entries(schema.properties ?? {}).map(([name, s]) => [name, sample(s)]));
  if (type === 'array') return schema.items ? [sample(schema.items)] : [];
  return { string: 'Rome', integer: 7, number: 7.5, boolean: true }[type] ?? null;
}

// anyObject is the schema that a model uses when it is asked for JSON without a schema.
export const anyObject = { type: 'object', properties: { city: { type: 'string' } } };

// decide returns the model's next turn as { text, calls, thinking, cut }, where cut means that the
// text was truncated at max tokens.
//
// turn.prompt is the last user message, turn.results are the tool outputs since then, turn.tools are
// { name, schema }, and turn.history is the conversation as the provider received it. errors maps a
// phrase to the ApiError arguments that a prompt with that phrase triggers. The environment variable
// WINDOW limits the tokens of a conversation.
export function decide({ max, errors = {}, ...turn }) {
  for (const [words, apiError] of Object.entries(errors))
    if (turn.prompt.includes(words)) throw new ApiError(...apiError);
  if (tokens(turn.history) > (process.env.WINDOW ?? Infinity)) throw new ApiError(...errors['too much']);
  const output = generate(turn);
  const cut = output.text.length > 4 * max;
  return {
    thinking: turn.prompt.includes('think') ? 'They want me to think.' : '',
    ...output,
    cut,
    text: cut ? output.text.slice(0, 4 * max) : output.text,
  };
}

// generate returns the text and the tool calls of a turn, before truncation.
function generate({ prompt, results = [], tools = [], forced, schema, image, document, history }) {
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
  return {
    text: `${image ? 'I see an image. ' : ''}${document ? 'I read a document. ' : ''}You said: ${words}`,
    calls: [],
  };
}

export const tokens = (value) => Math.max(1, Math.ceil(JSON.stringify(value ?? '').length / 4));

// pieces splits a text into stream chunks, without regard to word boundaries.
export const pieces = (text) => text.match(/[\s\S]{1,7}/g) ?? [];

// breakOff makes a response close its connection after a few events.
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

// serve starts a simulator on a free loopback port. handle receives { method, url, headers, body }
// and the response. If it throws an ApiError, fail returns the body for that error.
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
      const apiError = error instanceof ApiError ? error : new ApiError(500, String(error.stack), 'api_error');
      seen.push({ refused: apiError.message });
      const body = JSON.stringify(fail(apiError, res));
      if (!res.headersSent) res.writeHead(apiError.status, { 'content-type': 'application/json', ...apiError.headers });
      res.end(body);
    }
  });
  server.keepAliveTimeout = 60_000; // Like the load balancers of real providers.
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
  return (data, name) =>
    res.write(`${name ? `event: ${name}\n` : ''}data: ${typeof data === 'string' ? data : JSON.stringify(data)}\n\n`);
}
