// A simulator of Amazon Bedrock's Converse API, based on docs.aws.amazon.com/bedrock/latest/APIReference
// (Converse, ConverseStream), the event stream encoding of smithy.io, and the Signature Version 4
// of docs.aws.amazon.com/IAM/latest/UserGuide/create-signed-request.html.

import { createHash, createHmac } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { ApiError, decide, validate, allowOnly, pieces, reply, serve, tokens } from './model.mjs';

const sha = (data) => createHash('sha256').update(data).digest('hex');
const hmac = (key, data) => createHmac('sha256', key).update(data).digest();
const encode = (text) =>
  encodeURIComponent(text).replace(/[!'()*]/g, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`);

// verify checks the signature over the request as it arrived.
function verify({ method, rawURL, headers, raw }, { id, secret }) {
  const [, credential, signed, signature] =
    /^AWS4-HMAC-SHA256 Credential=(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)$/.exec(headers.authorization ?? '') ??
    [];
  const [who, day, region, service, end] = (credential ?? '').split('/');
  if (who !== id)
    throw new ApiError(403, 'The security token included in the request is invalid.', 'UnrecognizedClientException');
  const [path, query = ''] = rawURL.split('?');
  const canonical = [
    method,
    path.split('/').map(encode).join('/'),
    query,
    ...signed.split(';').map((h) => `${h}:${headers[h].trim()}`),
    '',
    signed,
    headers['x-amz-content-sha256'] ?? sha(raw),
  ].join('\n');
  const scope = [day, region, service, end].join('/');
  const key = [region, service, end].reduce(hmac, hmac(`AWS4${secret}`, day));
  const want = hmac(key, ['AWS4-HMAC-SHA256', headers['x-amz-date'], scope, sha(canonical)].join('\n')).toString('hex');
  if (want !== signature || service !== 'bedrock')
    throw new ApiError(
      403,
      'The request signature we calculated does not match the signature you provided.',
      'InvalidSignatureException',
    );
}

const blocks = {
  text: 0,
  image: ['format', 'source'],
  document: ['format', 'name', 'source', 'context', 'citations'],
  toolUse: ['toolUseId', 'name', 'input'],
  toolResult: ['toolUseId', 'content', 'status', 'type'],
  reasoningContent: ['reasoningText', 'redactedContent'],
  cachePoint: ['type', 'ttl'],
};

function validateRequest(body) {
  allowOnly(body, [
    'messages',
    'system',
    'inferenceConfig',
    'toolConfig',
    'additionalModelRequestFields',
    'additionalModelResponseFieldPaths',
    'guardrailConfig',
    'performanceConfig',
    'promptVariables',
    'requestMetadata',
    'serviceTier',
    'outputConfig',
  ]);
  allowOnly(body.inferenceConfig ?? {}, ['maxTokens', 'temperature', 'topP', 'stopSequences'], 'inferenceConfig.');
  allowOnly(body.additionalModelRequestFields ?? {}, ['inferenceConfig', 'reasoningConfig']);
  validate(
    body.additionalModelRequestFields?.reasoningConfig?.maxReasoningEffort !== 'high' ||
      !['maxTokens', 'temperature', 'topP'].some((name) => name in (body.inferenceConfig ?? {})),
    'maxTokens, temperature and topP must be unset when maxReasoningEffort is high.',
  );
  let open = [];
  for (const [i, message] of (body.messages ?? []).entries()) {
    validate(
      message.role === (i % 2 ? 'assistant' : 'user'),
      'A conversation must alternate between user and assistant roles, and start with a user message.',
    );
    for (const block of message.content) {
      const kind = Object.keys(block)[0];
      validate(kind in blocks && Object.keys(block).length === 1, `messages.${i}.content: a union has one member`);
      if (kind === 'text')
        validate(block.text.trim(), `The text field in the ContentBlock object at messages.${i}.content is blank.`);
      else allowOnly(block[kind], blocks[kind], `messages.${i}.content.${kind}.`);
      validate(
        kind !== 'toolUse' || (block.toolUse.input && typeof block.toolUse.input === 'object' && body.toolConfig),
        'The toolConfig field must be defined when using toolUse and toolResult content blocks.',
      );
    }
    const results = message.content.filter((b) => b.toolResult).map((b) => b.toolResult.toolUseId);
    validate(
      open.length === results.length && open.every((id) => results.includes(id)),
      `Expected toolResult blocks at messages.${i}.content for the following Ids: ${open}`,
    );
    open = message.content.filter((b) => b.toolUse).map((b) => b.toolUse.toolUseId);
  }
  for (const t of body.toolConfig?.tools ?? [])
    validate(
      !t.toolSpec || /^[a-zA-Z0-9_-]{1,64}$/.test(t.toolSpec.name),
      'toolSpec.name failed to satisfy constraint',
    );
}

const errors = {
  'too often': [429, 'Too many requests, please wait before trying again.', 'ThrottlingException'],
  'too much': [400, 'Input is too long for requested model.', 'ValidationException'],
};

// generateTurn returns the content blocks of the next turn and the stop reason.
function generateTurn(body) {
  const last = body.messages.at(-1).content;
  const decision = decide({
    history: body.messages,
    errors,
    max: body.inferenceConfig?.maxTokens,
    document: last.some((b) => b.document),
    forced: Boolean(body.toolConfig?.toolChoice?.any ?? body.toolConfig?.toolChoice?.tool),
    prompt: last.map((b) => b.text ?? '').join('\n'),
    image: last.some((b) => b.image),
    results: last
      .filter((b) => b.toolResult)
      .map((b) => b.toolResult.content.map((c) => c.text ?? JSON.stringify(c.json)).join('')),
    tools: (body.toolConfig?.tools ?? [])
      .filter((t) => t.toolSpec && (body.toolConfig.toolChoice?.tool?.name ?? t.toolSpec.name) === t.toolSpec.name)
      .map((t) => ({ name: t.toolSpec.name, schema: t.toolSpec.inputSchema.json })),
    schema: body.outputConfig?.textFormat && JSON.parse(body.outputConfig.textFormat.structure.jsonSchema.schema),
  });
  const content = decision.calls.map((c, i) => ({
    toolUse: { toolUseId: `tooluse_${Date.now()}${i}`, name: c.name, input: c.args },
  }));
  if (decision.text) content.unshift({ text: decision.text });
  if (body.additionalModelRequestFields?.reasoningConfig)
    content.unshift({ reasoningContent: { reasoningText: { text: '[REDACTED]' } } });
  return [content, decision.calls.length ? 'tool_use' : decision.cut ? 'max_tokens' : 'end_turn'];
}

// frame encodes one message of an event stream.
function frame(type, data) {
  const headers = Buffer.concat(
    Object.entries({ ':event-type': type, ':content-type': 'application/json', ':message-type': 'event' }).map(
      ([name, value]) =>
        Buffer.concat([
          Buffer.from([name.length]),
          Buffer.from(name),
          Buffer.from([7, 0, value.length]),
          Buffer.from(value),
        ]),
    ),
  );
  const payload = Buffer.from(JSON.stringify(data));
  const out = Buffer.alloc(16 + headers.length + payload.length);
  out.writeUInt32BE(out.length, 0);
  out.writeUInt32BE(headers.length, 4);
  out.writeUInt32BE(crc32(out.subarray(0, 8)), 8);
  headers.copy(out, 12);
  payload.copy(out, 12 + headers.length);
  out.writeUInt32BE(crc32(out.subarray(0, -4)), out.length - 4);
  return out;
}

function stream(res, content, stopReason, usage) {
  res.writeHead(200, { 'content-type': 'application/vnd.amazon.eventstream' });
  const send = (type, data) => res.write(frame(type, { ...data, p: 'abcdefgh' }));
  send('messageStart', { role: 'assistant' });
  for (const [contentBlockIndex, block] of content.entries()) {
    if (block.toolUse) {
      const { toolUseId, name, input } = block.toolUse;
      send('contentBlockStart', { contentBlockIndex, start: { toolUse: { toolUseId, name } } });
      pieces(JSON.stringify(input)).forEach((text) =>
        send('contentBlockDelta', { contentBlockIndex, delta: { toolUse: { input: text } } }),
      );
    } else if (block.reasoningContent)
      send('contentBlockDelta', {
        contentBlockIndex,
        delta: { reasoningContent: { text: block.reasoningContent.reasoningText.text } },
      });
    else pieces(block.text).forEach((text) => send('contentBlockDelta', { contentBlockIndex, delta: { text } }));
    send('contentBlockStop', { contentBlockIndex });
  }
  send('messageStop', { stopReason });
  send('metadata', { usage, metrics: { latencyMs: 12 } });
  res.end();
}

export const start = (account) =>
  serve(
    (request, res) => {
      verify(request, account);
      const [, model, verb] = /^\/model\/([^/]+)\/(converse|converse-stream)$/.exec(request.rawURL) ?? [];
      if (request.method !== 'POST' || !model)
        throw new ApiError(404, 'Unknown operation', 'UnknownOperationException');
      if (decodeURIComponent(model) !== 'global.amazon.nova-2-lite-v1:0')
        throw new ApiError(400, 'The provided model identifier is invalid.', 'ValidationException');
      validateRequest(request.body);
      const [content, stopReason] = generateTurn(request.body);
      const inputTokens = tokens(request.body.messages) + 8;
      const outputTokens = tokens(content);
      const usage = {
        inputTokens,
        outputTokens,
        totalTokens: inputTokens + outputTokens,
        cacheReadInputTokens: 0,
        cacheWriteInputTokens: 0,
      };
      if (verb === 'converse-stream') return stream(res, content, stopReason, usage);
      return reply(res, {
        output: { message: { role: 'assistant', content } },
        stopReason,
        usage,
        metrics: { latencyMs: 12 },
      });
    },
    (apiError, res) => {
      res.setHeader('x-amzn-errortype', apiError.type);
      return { message: apiError.message };
    },
  );
