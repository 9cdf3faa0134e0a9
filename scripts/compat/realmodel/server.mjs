// Serves a small, real language model through an OpenAI-compatible endpoint, for tests that need
// real tokens, timing and cancellation. It serves one model on loopback, without authentication.
//
//   node server.mjs MODEL.gguf PORT
import http from 'node:http';
import { getLlama, LlamaCompletion } from 'node-llama-cpp';

const [file, port] = process.argv.slice(2);
const llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, logLevel: 'error' });
const model = await llama.loadModel({ modelPath: file });
const context = await model.createContext({ contextSize: 512, sequences: 4, threads: 1 });

const usageOf = (input, output) => ({ prompt_tokens: input, completion_tokens: output, total_tokens: input + output });

async function readBody(req) {
  const parts = [];
  for await (const part of req) parts.push(part);
  return JSON.parse(Buffer.concat(parts).toString() || '{}');
}

// generate runs the model on the request's messages and passes each piece of text to onText.
async function generate(request, signal, onText) {
  const prompt = (request.messages ?? []).map((m) => m.content).join('\n');
  const sequence = context.getSequence();
  try {
    let output = 0;
    const text = await new LlamaCompletion({ contextSequence: sequence }).generateCompletion(prompt, {
      maxTokens: request.max_completion_tokens ?? request.max_tokens ?? 64,
      temperature: request.temperature ?? 0,
      signal,
      onTextChunk: onText,
      onToken: (tokens) => {
        output += tokens.length;
      },
    });
    return { text, usage: usageOf(model.tokenize(prompt).length, output) };
  } finally {
    sequence.dispose();
  }
}

async function respond(req, res) {
  const request = await readBody(req);
  const disconnected = new AbortController();
  res.on('close', () => disconnected.abort());
  const common = { id: `chatcmpl-${Date.now()}`, created: Math.floor(Date.now() / 1000), model: request.model };
  if (!request.stream) {
    const { text, usage } = await generate(request, disconnected.signal);
    const message = { role: 'assistant', content: text };
    res.setHeader('content-type', 'application/json');
    res.end(
      JSON.stringify({
        ...common,
        object: 'chat.completion',
        choices: [{ index: 0, message, finish_reason: 'length' }],
        usage,
      }),
    );
    return;
  }
  const event = (choices, more) =>
    res.write(`data: ${JSON.stringify({ ...common, object: 'chat.completion.chunk', choices, ...more })}\n\n`);
  res.writeHead(200, { 'content-type': 'text/event-stream' });
  event([{ index: 0, delta: { role: 'assistant' }, finish_reason: null }]);
  const { usage } = await generate(request, disconnected.signal, (content) =>
    event([{ index: 0, delta: { content }, finish_reason: null }]),
  );
  event([{ index: 0, delta: {}, finish_reason: 'length' }]);
  if (request.stream_options?.include_usage) event([], { usage });
  res.end('data: [DONE]\n\n');
}

http
  .createServer((req, res) =>
    respond(req, res).catch((err) => {
      if (!res.headersSent) res.statusCode = 500;
      res.end(JSON.stringify({ error: { message: String(err), type: 'server_error' } }));
    }),
  )
  .listen(Number(port), '127.0.0.1', () => console.log('ready'));
