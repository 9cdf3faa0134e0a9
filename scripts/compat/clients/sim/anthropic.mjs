// A simulator of Anthropic's Messages API, based on platform.claude.com/docs/en/api/messages and
// /docs/en/build-with-claude (tool use, extended thinking, prompt caching, structured outputs).

import { ApiError, decide, events, validate, allowOnly, pieces, reply, serve, tokens } from './model.mjs';

const fields = [
  'model',
  'messages',
  'max_tokens',
  'system',
  'stream',
  'temperature',
  'top_p',
  'top_k',
  'stop_sequences',
  'metadata',
  'tools',
  'tool_choice',
  'thinking',
  'service_tier',
  'output_config',
  'cache_control',
  'container',
  'inference_geo',
];
const betas = {
  context_management: 'context-management-2025-06-27',
  mcp_servers: 'mcp-client-2025-11-20',
  speed: 'fast-mode-2026-02-01',
  diagnostics: '',
};
const blocks = {
  text: ['text', 'citations', 'cache_control'],
  image: ['source', 'cache_control'],
  document: ['source', 'title', 'context', 'citations', 'cache_control'],
  tool_use: ['id', 'name', 'input', 'cache_control', 'caller'],
  tool_result: ['tool_use_id', 'content', 'is_error', 'cache_control'],
  thinking: ['thinking', 'signature'],
  redacted_thinking: ['data'],
};

function validateBlock(block, path, role) {
  const allowed = blocks[block?.type];
  validate(
    allowed,
    `${path}.type: Input tag '${block?.type}' found using 'type' does not match any of the expected tags`,
  );
  allowOnly(block, ['type', ...allowed], `${path}.`);
  if (block.type === 'text') validate(block.text !== '', 'messages: text content blocks must be non-empty');
  if (block.type === 'tool_use')
    validate(
      role === 'assistant' &&
        /^[a-zA-Z0-9_-]{1,128}$/.test(block.name) &&
        block.input &&
        typeof block.input === 'object',
      `${path}.input: Input should be a valid dictionary`,
    );
  if (block.type === 'tool_result')
    validate(role === 'user', `${path}: tool_result blocks can only be in user messages`);
  if (block.type === 'thinking')
    validate(block.signature === 'sig-1', `${path}: Invalid \`signature\` in \`thinking\` block`);
  if (block.type === 'image' && block.source.type === 'base64')
    allowOnly(block.source, ['type', 'media_type', 'data'], `${path}.source.`);
}

const toBlocks = (content) => (typeof content === 'string' ? [{ type: 'text', text: content }] : (content ?? []));

function validateRequest(body, beta) {
  for (const [name, flag] of Object.entries(betas))
    validate(!(name in body) || beta.includes(flag), `${name}: Extra inputs are not permitted`);
  allowOnly(body, [...fields, ...Object.keys(betas)]);
  validate(Number.isInteger(body.max_tokens), 'max_tokens: Field required');
  validate(body.messages?.length, 'messages: at least one message is required');
  validate(
    body.temperature === undefined || (body.temperature >= 0 && body.temperature <= 1),
    'temperature: range: 0..1',
  );
  validate(
    body.thinking?.type !== 'enabled' || body.thinking.budget_tokens < body.max_tokens,
    '`max_tokens` must be greater than `thinking.budget_tokens`',
  );
  for (const [i, tool] of (body.tools ?? []).entries()) {
    if (tool.type && tool.type !== 'custom') continue;
    allowOnly(
      tool,
      [
        'type',
        'name',
        'description',
        'input_schema',
        'cache_control',
        'strict',
        'eager_input_streaming',
        'defer_loading',
        'input_examples',
        'allowed_callers',
      ],
      `tools.${i}.`,
    );
    validate(
      /^[a-zA-Z0-9_-]{1,128}$/.test(tool.name),
      `tools.${i}.name: String should match pattern '^[a-zA-Z0-9_-]{1,128}$'`,
    );
    validate(tool.input_schema?.type === 'object', `tools.${i}.input_schema.type: Field required`);
  }
  let open = [];
  for (const [i, message] of body.messages.entries()) {
    allowOnly(message, ['role', 'content'], `messages.${i}.`);
    validate(
      ['user', 'assistant'].includes(message.role),
      `messages: Unexpected role "${message.role}". The Messages API accepts a top-level \`system\` parameter, not "system" as an input message role.`,
    );
    const content = toBlocks(message.content);
    for (const [j, block] of content.entries()) validateBlock(block, `messages.${i}.content.${j}`, message.role);
    const results = content.filter((b) => b.type === 'tool_result').map((b) => b.tool_use_id);
    validate(
      results.every((id) => open.includes(id)),
      `messages.${i}.content: unexpected \`tool_use_id\` found in \`tool_result\` blocks`,
    );
    validate(
      open.every((id) => results.includes(id)),
      `messages.${i}: \`tool_use\` ids were found without \`tool_result\` blocks immediately after: ${open}`,
    );
    open = content.filter((b) => b.type === 'tool_use').map((b) => b.id);
  }
  validate(!open.length, 'messages: the final tool_use has no tool_result');
}

const errors = {
  'too often': [
    429,
    "This request would exceed your organization's rate limit of 30,000 input tokens per minute",
    'rate_limit_error',
    { headers: { 'retry-after': '2' } },
  ],
  'too much': [400, 'prompt is too long: 201000 tokens > 200000 maximum'],
};

function decideTurn(body) {
  const content = toBlocks(body.messages.at(-1).content);
  const results = content
    .filter((b) => b.type === 'tool_result')
    .map((b) =>
      toBlocks(b.content)
        .map((c) => c.text ?? `[${c.type}]`)
        .join(''),
    );
  const schema = body.output_config?.format?.schema;
  return decide({
    history: body.messages,
    errors,
    max: body.max_tokens,
    document: content.some((b) => b.type === 'document'),
    prompt: content
      .filter((b) => b.type === 'text')
      .map((b) => b.text)
      .join('\n'),
    results,
    schema,
    image: content.some((b) => b.type === 'image'),
    forced: ['any', 'tool'].includes(body.tool_choice?.type),
    tools: (body.tools ?? [])
      .filter((t) => t.input_schema && (body.tool_choice?.name ?? t.name) === t.name)
      .map((t) => ({ name: t.name, schema: t.input_schema })),
  });
}

function generateTurn(body) {
  const decision = decideTurn(body);
  const content = [];
  if (decision.thinking && body.thinking && body.thinking.type !== 'disabled')
    content.push({ type: 'thinking', thinking: decision.thinking, signature: 'sig-1' });
  if (decision.text) content.push({ type: 'text', text: decision.text, citations: null });
  for (const [i, call] of decision.calls.entries())
    content.push({ type: 'tool_use', id: `toolu_${Date.now()}${i}`, name: call.name, input: call.args });
  const cached = JSON.stringify(body).includes('"cache_control"') ? 20 : 0;
  const usage = {
    input_tokens: tokens(body.messages),
    cache_creation_input_tokens: 0,
    cache_read_input_tokens: cached,
    cache_creation: { ephemeral_5m_input_tokens: 0, ephemeral_1h_input_tokens: 0 },
    output_tokens: tokens(content),
    service_tier: 'standard',
  };
  return {
    id: `msg_${Date.now()}`,
    type: 'message',
    role: 'assistant',
    model: body.model,
    content,
    stop_reason: decision.calls.length ? 'tool_use' : decision.cut ? 'max_tokens' : 'end_turn',
    stop_sequence: null,
    usage,
  };
}

function stream(res, message) {
  const send = events(res);
  const event = (type, data) => send({ type, ...data }, type);
  const { output_tokens, ...input } = message.usage;
  event('message_start', {
    message: { ...message, content: [], stop_reason: null, usage: { ...input, output_tokens: 1 } },
  });
  event('ping', {});
  for (const [index, block] of message.content.entries()) {
    const start = {
      text: { type: 'text', text: '' },
      thinking: { type: 'thinking', thinking: '', signature: '' },
      tool_use: { ...block, input: {} },
    }[block.type];
    event('content_block_start', { index, content_block: start });
    const delta = (d) => event('content_block_delta', { index, delta: d });
    if (block.type === 'text') pieces(block.text).forEach((text) => delta({ type: 'text_delta', text }));
    if (block.type === 'tool_use')
      pieces(JSON.stringify(block.input)).forEach((partial_json) => delta({ type: 'input_json_delta', partial_json }));
    if (block.type === 'thinking') {
      pieces(block.thinking).forEach((thinking) => delta({ type: 'thinking_delta', thinking }));
      delta({ type: 'signature_delta', signature: block.signature });
    }
    event('content_block_stop', { index });
  }
  event('message_delta', {
    delta: { stop_reason: message.stop_reason, stop_sequence: null },
    usage: { output_tokens },
  });
  event('message_stop', {});
  res.end();
}

// start returns { port, seen, close }; seen lists the requests.
export const start = (key) =>
  serve(
    ({ method, url, headers, body }, res) => {
      if (headers['x-api-key'] !== key && headers.authorization !== `Bearer ${key}`)
        throw new ApiError(401, 'invalid x-api-key', 'authentication_error');
      validate(headers['anthropic-version'], 'anthropic-version: header is required');
      if (method === 'POST' && url.pathname === '/v1/messages/count_tokens')
        return reply(res, { input_tokens: tokens(body.messages) });
      if (method !== 'POST' || url.pathname !== '/v1/messages') throw new ApiError(404, 'Not found', 'not_found_error');
      validateRequest(body, headers['anthropic-beta'] ?? '');
      const message = generateTurn(body);
      return body.stream ? stream(res, message) : reply(res, message, { 'request-id': 'req_sim' });
    },
    (apiError) => ({ type: 'error', error: { type: apiError.type, message: apiError.message }, request_id: 'req_sim' }),
  );
