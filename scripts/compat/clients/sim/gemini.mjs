// A simulator of the Gemini API, based on ai.google.dev/api/generate-content, /api/embeddings and
// /gemini-api/docs/thought-signatures.

import { ApiError, anyObject, decide, events, validate, allowOnly, pieces, reply, serve, tokens } from './model.mjs';

const partFields = {
  text: [],
  inlineData: ['mimeType', 'data', 'displayName'],
  fileData: ['mimeType', 'fileUri'],
  functionCall: ['id', 'name', 'args'],
  functionResponse: ['id', 'name', 'response', 'parts'],
};
const configFields = [
  'stopSequences',
  'responseMimeType',
  'responseSchema',
  'responseJsonSchema',
  'responseModalities',
  'candidateCount',
  'maxOutputTokens',
  'temperature',
  'topP',
  'topK',
  'seed',
  'presencePenalty',
  'frequencyPenalty',
  'responseLogprobs',
  'logprobs',
  'thinkingConfig',
  'speechConfig',
  'mediaResolution',
];
const signature = 'c2lnbmF0dXJl';

function validateRequest(body) {
  allowOnly(body, [
    'contents',
    'tools',
    'toolConfig',
    'safetySettings',
    'systemInstruction',
    'generationConfig',
    'cachedContent',
    'store',
    'serviceTier',
  ]);
  validate(body.contents?.length, '* GenerateContentRequest.contents: contents is not specified');
  allowOnly(body.generationConfig ?? {}, configFields, 'generation_config.');
  let open = [];
  for (const [i, content] of body.contents.entries()) {
    allowOnly(content, ['role', 'parts'], `contents[${i}].`);
    validate(['user', 'model'].includes(content.role), 'Please use a valid role: user, model.');
    validate(content.parts?.length, `contents[${i}].parts must not be empty.`);
    for (const part of content.parts) {
      const kind = Object.keys(partFields).find((k) => k in part);
      validate(kind, `contents[${i}].parts: required oneof field 'data' must have one initialized field`);
      allowOnly(part, [kind, 'thought', 'thoughtSignature'], `contents[${i}].parts.`);
      if (kind !== 'text') allowOnly(part[kind], partFields[kind], `contents[${i}].parts.${kind}.`);
    }
    const results = content.parts.filter((p) => p.functionResponse).map((p) => p.functionResponse.name);
    validate(
      results.length === open.length && results.every((name, k) => name === open[k]),
      'Please ensure that the number of function response parts is equal to the number of function call parts of the function call turn.',
    );
    const calls = content.parts.filter((p) => p.functionCall);
    validate(
      !calls.length || [signature, 'skip_thought_signature_validator'].includes(calls[0].thoughtSignature),
      'Function call is missing a thought_signature in functionCall parts.',
    );
    open = calls.map((p) => p.functionCall.name);
  }
  validate(!open.length, 'Please ensure that function call turn comes immediately before a function response turn.');
}

const quotaDetails = [
  {
    '@type': 'type.googleapis.com/google.rpc.QuotaFailure',
    violations: [
      {
        quotaMetric: 'generativelanguage.googleapis.com/generate_content_requests',
        quotaId: 'GenerateRequestsPerMinutePerProjectPerModel',
      },
    ],
  },
  { '@type': 'type.googleapis.com/google.rpc.RetryInfo', retryDelay: '2s' },
];
const errors = {
  'too often': [
    429,
    'You exceeded your current quota, please check your plan and billing details.',
    '',
    { details: quotaDetails },
  ],
  'too much': [400, 'The input token count (1200000) exceeds the maximum number of tokens allowed (1048576).'],
};

// generateTurn returns the parts of the next turn and the finish reason.
function generateTurn(body) {
  const last = body.contents.findLast((c) => c.role === 'user').parts;
  const generation = body.generationConfig ?? {};
  const calling = body.toolConfig?.functionCallingConfig ?? {};
  const decision = decide({
    history: body.contents,
    errors,
    max: generation.maxOutputTokens,
    document: last.some((p) => p.inlineData?.mimeType === 'application/pdf'),
    forced: calling.mode === 'ANY',
    prompt: last.map((p) => p.text ?? '').join('\n'),
    results: last
      .filter((p) => p.functionResponse)
      .map(({ functionResponse: { response } }) => response.output ?? response.error ?? JSON.stringify(response)),
    schema:
      generation.responseJsonSchema ??
      generation.responseSchema ??
      (generation.responseMimeType === 'application/json' && anyObject),
    image: last.some((p) => p.inlineData?.mimeType.startsWith('image/')),
    tools: (body.tools ?? [])
      .flatMap((t) => t.functionDeclarations ?? [])
      .filter((f) => calling.allowedFunctionNames?.includes(f.name) ?? true)
      .map((f) => ({ name: f.name, schema: f.parametersJsonSchema ?? f.parameters })),
  });
  const parts = [];
  if (decision.thinking && generation.thinkingConfig?.includeThoughts)
    parts.push({ text: decision.thinking, thought: true });
  if (decision.text) parts.push({ text: decision.text });
  for (const [i, c] of decision.calls.entries())
    parts.push({ functionCall: { name: c.name, args: c.args }, ...(i === 0 && { thoughtSignature: signature }) });
  return [parts, decision.cut ? 'MAX_TOKENS' : 'STOP'];
}

function generate(body, res, model, streams) {
  validateRequest(body);
  const [parts, finish] = generateTurn(body);
  const prompt = tokens(body.contents) + 8;
  const usage = (out) => ({
    promptTokenCount: prompt,
    candidatesTokenCount: out,
    thoughtsTokenCount: 3,
    totalTokenCount: prompt + out + 3,
  });
  const out = tokens(parts);
  const head = { modelVersion: model, responseId: `r${Date.now()}` };
  const candidate = (list, finishReason) => ({
    content: { role: 'model', parts: list },
    index: 0,
    ...(finishReason && { finishReason }),
  });
  if (!streams) return reply(res, { candidates: [candidate(parts, finish)], usageMetadata: usage(out), ...head });
  const send = events(res);
  const cut = parts.flatMap((p) => (p.text ? pieces(p.text).map((text) => ({ ...p, text })) : [p]));
  cut.forEach((part, i) =>
    send({ candidates: [candidate([part])], usageMetadata: usage(Math.min(out, i + 1)), ...head }),
  );
  send({ candidates: [candidate([{ text: '' }], finish)], usageMetadata: usage(out), ...head }); // The finish reason has its own chunk.
  res.end();
}

const statusNames = {
  400: 'INVALID_ARGUMENT',
  401: 'UNAUTHENTICATED',
  404: 'NOT_FOUND',
  429: 'RESOURCE_EXHAUSTED',
  500: 'INTERNAL',
};

export const start = (key) =>
  serve(
    ({ method, url, headers, body }, res) => {
      if (headers['x-goog-api-key'] !== key) throw new ApiError(400, 'API key not valid. Please pass a valid API key.');
      const [, model, verb] = /^\/v1beta\/models\/([^/:]+):(\w+)$/.exec(url.pathname) ?? [];
      if (method !== 'POST' || !model) throw new ApiError(404, 'Not found');
      if (verb === 'countTokens') return reply(res, { totalTokens: tokens(body.contents) });
      if (verb === 'batchEmbedContents') {
        allowOnly(body, ['requests']);
        return reply(res, { embeddings: body.requests.map(() => ({ values: [0.25, -0.5, 1] })) });
      }
      if (verb === 'embedContent') return reply(res, { embedding: { values: [0.25, -0.5, 1] } });
      if (verb === 'streamGenerateContent')
        validate(url.searchParams.get('alt') === 'sse', 'without alt=sse the response is one array');
      else if (verb !== 'generateContent') throw new ApiError(404, `unknown method ${verb}`);
      generate(body, res, model, verb === 'streamGenerateContent');
    },
    (apiError) => ({
      error: {
        code: apiError.status,
        message: apiError.message,
        status: statusNames[apiError.status],
        details: apiError.details,
      },
    }),
  );
