// A simulator of OpenAI's API, based on github.com/openai/openai-openapi: chat completions,
// responses, embeddings and models.

import { ApiError, anyObject, decide, events, validate, allowOnly, pieces, reply, serve, tokens } from './model.mjs';

const chatFields = [
  'model',
  'messages',
  'audio',
  'frequency_penalty',
  'function_call',
  'functions',
  'logit_bias',
  'logprobs',
  'max_completion_tokens',
  'max_tokens',
  'metadata',
  'modalities',
  'n',
  'parallel_tool_calls',
  'prediction',
  'presence_penalty',
  'prompt_cache_key',
  'prompt_cache_retention',
  'reasoning_effort',
  'response_format',
  'safety_identifier',
  'seed',
  'service_tier',
  'stop',
  'store',
  'stream',
  'stream_options',
  'temperature',
  'tool_choice',
  'tools',
  'top_logprobs',
  'top_p',
  'user',
  'verbosity',
  'web_search_options',
];
const responseFields = [
  'model',
  'input',
  'background',
  'conversation',
  'include',
  'instructions',
  'max_output_tokens',
  'max_tool_calls',
  'metadata',
  'parallel_tool_calls',
  'previous_response_id',
  'prompt',
  'prompt_cache_key',
  'prompt_cache_retention',
  'reasoning',
  'safety_identifier',
  'service_tier',
  'store',
  'stream',
  'stream_options',
  'temperature',
  'text',
  'tool_choice',
  'tools',
  'top_logprobs',
  'top_p',
  'truncation',
  'user',
  'client_metadata',
];

const errors = {
  'too often': [
    429,
    'Rate limit reached for gpt-5 in organization org-1 on tokens per min (TPM): Limit 30000, Used 29000, Requested 2000. Please try again in 2s.',
    'tokens',
    { code: 'rate_limit_exceeded' },
  ],
  'too much': [
    400,
    "This model's maximum context length is 128000 tokens. However, your messages resulted in 130000 tokens. Please reduce the length of the messages.",
    'invalid_request_error',
    { code: 'context_length_exceeded' },
  ],
};

const validateIDLength = (id, path, max) =>
  validate(
    id.length <= max,
    `Invalid '${path}': string too long. Expected a string with maximum length ${max}, but got a string with length ${id.length} instead.`,
  );
const textOf = (content) =>
  typeof content === 'string' ? content : (content ?? []).map((p) => p.text ?? p.refusal ?? '').join('\n');
const hasPart = (content, kind) => Array.isArray(content) && content.some((p) => p.type.includes(kind));

function chatTurn(body) {
  let open = [];
  for (const [i, m] of body.messages.entries()) {
    allowOnly(
      m,
      [
        'role',
        'content',
        'name',
        'tool_calls',
        'tool_call_id',
        'refusal',
        'audio',
        'function_call',
        'annotations',
        'reasoning_content',
      ],
      `messages[${i}].`,
    );
    if (m.role === 'tool') {
      validate(
        open.includes(m.tool_call_id),
        `messages with role 'tool' must be a response to a preceeding message with 'tool_calls'.`,
      );
      open = open.filter((id) => id !== m.tool_call_id);
      continue;
    }
    validate(
      !open.length,
      `An assistant message with 'tool_calls' must be followed by tool messages responding to each 'tool_call_id': ${open}`,
    );
    open = (m.tool_calls ?? []).map((c) => c.id);
    open.forEach((id, j) => validateIDLength(id, `messages[${i}].tool_calls[${j}].id`, 40));
    for (const c of m.tool_calls ?? []) if (c.function) JSON.parse(c.function.arguments);
  }
  const last = body.messages.findLastIndex((m) => m.role === 'user');
  const json = body.response_format?.type === 'json_object';
  validate(
    !json || JSON.stringify(body.messages).match(/json/i),
    "'messages' must contain the word 'json' in some form, to use 'response_format' of type 'json_object'.",
  );
  return decide({
    history: body.messages,
    errors,
    max: body.max_completion_tokens ?? body.max_tokens,
    document: hasPart(body.messages[last]?.content, 'file'),
    prompt: textOf(body.messages[last]?.content),
    image: hasPart(body.messages[last]?.content, 'image'),
    schema: json ? anyObject : body.response_format?.json_schema?.schema,
    results: body.messages
      .slice(last + 1)
      .filter((m) => m.role === 'tool')
      .map((m) => textOf(m.content)),
    forced: body.tool_choice === 'required' || Boolean(body.tool_choice?.function),
    tools: (body.tools ?? [])
      .map((t) => t.function ?? t.custom)
      .filter((t) => (body.tool_choice?.function?.name ?? t.name) === t.name)
      .map((t) => ({ name: t.name, schema: t.parameters })),
  });
}

// chat returns a Chat Completions handler. withReasoning adds reasoning_content, which OpenAI omits.
const chat = (withReasoning) => (body, res) => {
  allowOnly(body, chatFields);
  validate(body.messages?.length, "[] is too short - 'messages'");
  for (const t of body.tools ?? [])
    validate(
      /^[a-zA-Z0-9_-]{1,64}$/.test(t.function?.name ?? t.custom?.name),
      "Invalid 'tools[0].function.name': string does not match pattern.",
    );
  const decision = chatTurn(body);
  const calls = decision.calls.map((c, i) => ({
    id: `call_${Date.now()}${i}`,
    ...(isCustom(body.tools, c.name)
      ? { type: 'custom', custom: { name: c.name, input: c.args.city } }
      : { type: 'function', function: { name: c.name, arguments: JSON.stringify(c.args) } }),
  }));
  const finish_reason = calls.length ? 'tool_calls' : decision.cut ? 'length' : 'stop';
  const thinking = withReasoning ? decision.thinking : '';
  const prompt_tokens = tokens(body.messages) + 8;
  const completion_tokens = tokens(decision);
  const usage = {
    prompt_tokens,
    completion_tokens,
    total_tokens: prompt_tokens + completion_tokens,
    prompt_tokens_details: { cached_tokens: 0, audio_tokens: 0 },
    completion_tokens_details: { reasoning_tokens: 0, audio_tokens: 0 },
  };
  const head = {
    id: `chatcmpl-${Date.now()}`,
    created: Math.floor(Date.now() / 1000),
    model: body.model,
    service_tier: 'default',
  };
  if (!body.stream) {
    const message = {
      role: 'assistant',
      content: decision.text || null,
      refusal: null,
      annotations: [],
      ...(calls.length && { tool_calls: calls }),
      ...(thinking && { reasoning_content: thinking }),
    };
    return reply(res, {
      ...head,
      object: 'chat.completion',
      choices: [{ index: 0, message, logprobs: null, finish_reason }],
      usage,
    });
  }
  const send = events(res);
  const asked = body.stream_options?.include_usage;
  const chunk = (delta, finish = null) =>
    send({
      ...head,
      object: 'chat.completion.chunk',
      choices: [{ index: 0, delta, logprobs: null, finish_reason: finish }],
      ...(asked && { usage: null }),
    });
  chunk({ role: 'assistant', content: '', refusal: null });
  pieces(thinking).forEach((reasoning_content) => chunk({ reasoning_content }));
  pieces(decision.text).forEach((content) => chunk({ content }));
  for (const [index, call] of calls.entries()) {
    const [field, { name, ...text }] = call.function ? ['function', call.function] : ['custom', call.custom];
    const [[key, value]] = Object.entries(text);
    chunk({ tool_calls: [{ index, ...call, [field]: { name, [key]: '' } }] });
    pieces(value).forEach((piece) => chunk({ tool_calls: [{ index, [field]: { [key]: piece } }] }));
  }
  chunk({}, finish_reason);
  if (asked) send({ ...head, object: 'chat.completion.chunk', choices: [], usage });
  send('[DONE]');
  res.end();
};

const isCustom = (tools, name) => tools.some((t) => t.type === 'custom' && (t.custom ?? t).name === name);

function complete(body, res) {
  allowOnly(body, [
    'model',
    'prompt',
    'best_of',
    'echo',
    'frequency_penalty',
    'logit_bias',
    'logprobs',
    'max_tokens',
    'n',
    'presence_penalty',
    'seed',
    'stop',
    'stream',
    'stream_options',
    'suffix',
    'temperature',
    'top_p',
    'user',
  ]);
  const choices = [{ index: 0, text: decide({ prompt: body.prompt }).text, logprobs: null, finish_reason: 'stop' }];
  reply(res, {
    id: 'cmpl-1',
    object: 'text_completion',
    created: 1,
    model: body.model,
    choices,
    usage: { prompt_tokens: 5, completion_tokens: 5, total_tokens: 10 },
  });
}

const stored = new Map();
const encryptedReasoning = 'gAAAAABsim';

function respond(body, res) {
  allowOnly(body, responseFields);
  validate(
    !body.previous_response_id || stored.has(body.previous_response_id),
    `Previous response with id '${body.previous_response_id}' not found.`,
  );
  const input = typeof body.input === 'string' ? [{ role: 'user', content: body.input }] : body.input;
  for (const [i, item] of input.entries()) {
    if (item.call_id) validateIDLength(item.call_id, `input[${i}].call_id`, 64);
    if (item.encrypted_content && item.encrypted_content !== encryptedReasoning)
      throw new ApiError(
        400,
        `The encrypted content for item ${item.id} could not be verified.`,
        'invalid_request_error',
        { code: 'invalid_encrypted_content' },
      );
  }
  const last = input.findLastIndex((i) => i.role === 'user');
  const named = (tools) =>
    tools.flatMap((t) =>
      t.type === 'namespace'
        ? named(t.tools)
        : ['function', 'custom'].includes(t.type)
          ? [{ name: t.name, schema: t.parameters }]
          : [],
    );
  const decision = decide({
    history: input,
    errors,
    max: body.max_output_tokens,
    document: last >= 0 && hasPart(input[last].content, 'file'),
    prompt: last < 0 ? '' : textOf(input[last].content),
    image: last >= 0 && hasPart(input[last].content, 'image'),
    schema: body.text?.format?.schema,
    results: input
      .slice(last + 1)
      .filter((i) => i.type?.endsWith('_call_output'))
      .map((i) => textOf(i.output)),
    tools: named(body.tools ?? []),
  });
  const n = Date.now();
  const output = decision.calls.map((c, i) => ({
    ...(isCustom(body.tools, c.name)
      ? { type: 'custom_tool_call', input: c.args.city }
      : { type: 'function_call', arguments: JSON.stringify(c.args) }),
    id: `fc_${n}${i}`,
    call_id: `call_${n}${i}`,
    name: c.name,
    status: 'completed',
  }));
  if (decision.text)
    output.unshift({
      type: 'message',
      id: `msg_${n}`,
      role: 'assistant',
      status: 'completed',
      content: [{ type: 'output_text', text: decision.text, annotations: [], logprobs: [] }],
    });
  if (decision.thinking && body.reasoning)
    output.unshift({
      type: 'reasoning',
      id: `rs_${n}`,
      summary: [{ type: 'summary_text', text: decision.thinking }],
      ...(body.include?.includes('reasoning.encrypted_content') && { encrypted_content: encryptedReasoning }),
    });
  const input_tokens = tokens(input) + 8;
  const output_tokens = tokens(output);
  const response = {
    id: `resp_${n}${stored.size}`,
    object: 'response',
    created_at: Math.floor(n / 1000),
    status: decision.cut ? 'incomplete' : 'completed',
    error: null,
    incomplete_details: decision.cut ? { reason: 'max_output_tokens' } : null,
    instructions: null,
    model: body.model,
    output,
    parallel_tool_calls: true,
    previous_response_id: body.previous_response_id ?? null,
    store: body.store !== false,
    temperature: 1,
    text: { format: { type: 'text' } },
    tool_choice: 'auto',
    tools: body.tools ?? [],
    top_p: 1,
    truncation: 'disabled',
    metadata: {},
    usage: {
      input_tokens,
      input_tokens_details: { cached_tokens: 0 },
      output_tokens,
      output_tokens_details: { reasoning_tokens: 0 },
      total_tokens: input_tokens + output_tokens,
    },
  };
  if (response.store) stored.set(response.id, response);
  return body.stream ? streamResponse(response, events(res), res) : reply(res, response);
}

function streamResponse(response, send, res) {
  let sequence_number = 0;
  const event = (type, data) => send({ type, sequence_number: sequence_number++, ...data }, type);
  const begun = { ...response, status: 'in_progress', output: [], usage: null };
  event('response.created', { response: begun });
  event('response.in_progress', { response: begun });
  for (const [output_index, item] of response.output.entries()) {
    const at = { item_id: item.id, output_index };
    if (item.type === 'message') {
      const part = item.content[0];
      event('response.output_item.added', { output_index, item: { ...item, status: 'in_progress', content: [] } });
      event('response.content_part.added', { ...at, content_index: 0, part: { ...part, text: '' } });
      pieces(part.text).forEach((delta) =>
        event('response.output_text.delta', { ...at, content_index: 0, delta, logprobs: [] }),
      );
      event('response.output_text.done', { ...at, content_index: 0, text: part.text, logprobs: [] });
      event('response.content_part.done', { ...at, content_index: 0, part });
    } else if (item.type === 'reasoning') {
      const [part] = item.summary;
      event('response.output_item.added', { output_index, item: { ...item, summary: [] } });
      event('response.reasoning_summary_part.added', { ...at, summary_index: 0, part: { ...part, text: '' } });
      pieces(part.text).forEach((delta) =>
        event('response.reasoning_summary_text.delta', { ...at, summary_index: 0, delta }),
      );
      event('response.reasoning_summary_text.done', { ...at, summary_index: 0, text: part.text });
      event('response.reasoning_summary_part.done', { ...at, summary_index: 0, part });
    } else {
      const [key, name] =
        item.type === 'custom_tool_call'
          ? ['input', 'custom_tool_call_input']
          : ['arguments', 'function_call_arguments'];
      event('response.output_item.added', { output_index, item: { ...item, status: 'in_progress', [key]: '' } });
      pieces(item[key]).forEach((delta) => event(`response.${name}.delta`, { ...at, delta }));
      event(`response.${name}.done`, { ...at, [key]: item[key] });
    }
    event('response.output_item.done', { output_index, item });
  }
  event(`response.${response.status}`, { response });
  res.end();
}

function embed(body, res) {
  allowOnly(body, ['model', 'input', 'dimensions', 'encoding_format', 'user']);
  const input = Array.isArray(body.input) && typeof body.input[0] !== 'number' ? body.input : [body.input];
  const vector = new Float32Array([0.25, -0.5, 1]);
  const embedding = body.encoding_format === 'base64' ? Buffer.from(vector.buffer).toString('base64') : [...vector];
  reply(res, {
    object: 'list',
    model: body.model,
    data: input.map((_, index) => ({ object: 'embedding', index, embedding })),
    usage: { prompt_tokens: 5, total_tokens: 5 },
  });
}

// start returns { port, seen, close }. With responses: false, it simulates a server that has only
// Chat Completions.
export const start = (key, { responses = true } = {}) =>
  serve(
    ({ method, url, headers, body }, res) => {
      if (headers.authorization !== `Bearer ${key}`)
        throw new ApiError(401, 'Incorrect API key provided', undefined, { code: 'invalid_api_key' });
      const [, id, verb] = /^\/v1\/responses\/([^/]+)(\/\w+)?$/.exec(url.pathname) ?? [];
      if (id && responses) {
        if (!stored.has(id)) throw new ApiError(404, `Response with id '${id}' not found.`);
        if (method === 'DELETE') return stored.delete(id) && reply(res, { id, object: 'response', deleted: true });
        return reply(
          res,
          verb === '/input_items'
            ? { object: 'list', data: [], first_id: null, last_id: null, has_more: false }
            : stored.get(id),
        );
      }
      const routes = {
        '/v1/chat/completions': chat(!responses),
        '/v1/completions': complete,
        '/v1/embeddings': embed,
        ...(responses && { '/v1/responses': respond }),
      };
      if (method !== 'POST' || !routes[url.pathname])
        throw new ApiError(404, `Invalid URL (${method} ${url.pathname})`);
      routes[url.pathname](body, res);
    },
    (apiError) => ({ error: { message: apiError.message, type: apiError.type, param: null, code: apiError.code } }),
  );
