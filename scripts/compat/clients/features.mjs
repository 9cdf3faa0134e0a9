// The features that each SDK is tested for. A feature test fails by throwing. If a provider does not
// support a feature, the gateway must return a clear error, whose code appears in the matrix.

import assert from 'node:assert/strict';
import OpenAI from 'openai';
import OldOpenAI from 'openai-old';
import Anthropic from '@anthropic-ai/sdk';
import OldAnthropic from 'anthropic-old';
import { generateText, jsonSchema, Output, stepCountIs, streamText, tool } from 'ai';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createOpenAI } from '@ai-sdk/openai';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { ChatAnthropic } from '@langchain/anthropic';
import { ChatOpenAI } from '@langchain/openai';
import { HumanMessage, ToolMessage } from '@langchain/core/messages';
import { Agent, OpenAIProvider, Runner, tool as agentTool } from '@openai/agents';
import { z } from 'zod';
import { models } from './sim/all.mjs';

globalThis.AI_SDK_LOG_WARNINGS = false;
const assertEchoed = (text, words = 'hello there') => assert.match(text ?? '', new RegExp(`You said: .*${words}`));
const base64PNG = 'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const schema = {
  type: 'object',
  properties: { city: { type: 'string' }, degrees: { type: 'integer' } },
  required: ['city', 'degrees'],
  additionalProperties: false,
};
const citySchema = {
  type: 'object',
  properties: { city: { type: 'string' } },
  required: ['city'],
  additionalProperties: false,
};
const assertUsage = (n) => assert.ok(n > 0, 'usage is missing');

const pdfURL = `data:application/pdf;base64,${btoa('%PDF-1.4')}`;
const longPrompt =
  'tell me about a ship that survives a flooded compartment because its bulkheads hold back all of the water';
const openaiTools = [{ type: 'function', function: { name: 'get_weather', parameters: citySchema } }];

// continueOnOthers continues a conversation on every model except the given one. An error names the model.
async function continueOnOthers(model, continueOn) {
  for (const other of models.filter((m) => m !== model)) {
    await continueOn(other).catch((error) => {
      throw Object.assign(error, { message: `on ${other}: ${error.message}` });
    });
  }
}

// errorFeatures returns tests for the errors that certain prompts trigger at a provider. want reports
// whether the SDK's error has the expected status and code.
const errorFeatures = (ask, stream, want) => ({
  models: async (client, model) => {
    assert.ok((await client.models.list()).data.some((m) => m.id === model));
    assert.equal((await client.models.retrieve(model)).id, model);
    await assert.rejects(
      ask(client, 'nowhere', 'hello'),
      (e) => e.constructor.name === 'NotFoundError' && /^req_/.test(e.requestID),
    );
    await assert.rejects(
      client.withOptions({ apiKey: 'bh_wrong' }).models.list(),
      (e) => e.constructor.name === 'AuthenticationError',
    );
  },

  'rate limit': (client, model) =>
    assert.rejects(
      ask(client, model, 'you ask too often'),
      (e) => want(e, 429, 'upstream_rate_limited') && e.constructor.name === 'RateLimitError',
    ),

  'long prompt': (client, model) =>
    assert.rejects(
      ask(client, model, 'this is too much'),
      (e) => want(e, 400, 'context_length_exceeded') && /prompt is too long|maximum context length/i.test(e.message),
    ),

  'broken stream': (client, model) =>
    assert.rejects(stream(client, model, `${longPrompt}, then it breaks off`), (e) =>
      want(e, undefined, 'upstream_interrupted'),
    ),
});
const isOpenAIError = (e, status, code) => e.status === status && e.code === code;
const isAnthropicError = (e, status, code) => e.status === status && (status || JSON.stringify(e.error).includes(code));

// toolTurn checks that the model calls the weather tool for the wanted cities and uses the results.
async function toolTurn(client, model, prompt, want) {
  const messages = [
    { role: 'system', content: 'Be brief.' },
    { role: 'user', content: prompt },
  ];
  const first = await client.chat.completions.create({ model, messages, tools: openaiTools });
  const message = first.choices[0].message;
  assert.equal(first.choices[0].finish_reason, 'tool_calls');
  assert.deepEqual(
    message.tool_calls.map((c) => JSON.parse(c.function.arguments).city),
    want,
  );
  const results = message.tool_calls.map((c) => ({
    role: 'tool',
    tool_call_id: c.id,
    content: `sunny in ${JSON.parse(c.function.arguments).city}`,
  }));
  const last = await client.chat.completions.create({
    model,
    messages: [...messages, message, ...results],
    tools: openaiTools,
  });
  for (const city of want) assert.match(last.choices[0].message.content, new RegExp(`sunny in ${city}`));
}

// Features of the OpenAI SDK's Chat Completions API.
const chat = {
  plain: async (client, model) => {
    const r = await client.chat.completions.create({
      model,
      messages: [
        { role: 'developer', content: 'Be brief.' },
        { role: 'user', content: 'hello there' },
      ],
      temperature: 0.5,
      max_completion_tokens: 300,
    });
    assertEchoed(r.choices[0].message.content);
    assertUsage(r.usage.prompt_tokens);
    assert.equal(r.choices[0].finish_reason, 'stop');
  },

  stream: async (client, model) => {
    const s = client.chat.completions.stream({
      model,
      messages: [{ role: 'user', content: 'hello there' }],
      stream_options: { include_usage: true },
    });
    const r = await s.finalChatCompletion();
    assertEchoed(r.choices[0].message.content);
    assertUsage(r.usage.completion_tokens);
  },

  tools: (client, model) => toolTurn(client, model, 'weather in Rome?', ['Rome']),

  'parallel tools': (client, model) => toolTurn(client, model, 'weather in both?', ['Rome', 'Oslo']),

  'streamed tools': async (client, model) => {
    const s = client.chat.completions.stream({
      model,
      messages: [{ role: 'user', content: 'weather in both?' }],
      tools: openaiTools,
    });
    const r = await s.finalChatCompletion();
    assert.deepEqual(
      r.choices[0].message.tool_calls.map((c) => JSON.parse(c.function.arguments).city),
      ['Rome', 'Oslo'],
    );
  },

  structured: async (client, model) => {
    const r = await client.chat.completions.parse({
      model,
      messages: [{ role: 'user', content: 'where?' }],
      response_format: { type: 'json_schema', json_schema: { name: 'place', strict: true, schema } },
    });
    assert.deepEqual(JSON.parse(r.choices[0].message.content), { city: 'Rome', degrees: 7 });
  },

  image: async (client, model) => {
    const r = await client.chat.completions.create({
      model,
      messages: [
        {
          role: 'user',
          content: [
            { type: 'text', text: 'hello there' },
            { type: 'image_url', image_url: { url: `data:image/png;base64,${base64PNG}` } },
          ],
        },
      ],
    });
    assert.match(r.choices[0].message.content, /I see an image/);
  },

  embeddings: async (client, model) => {
    const r = await client.embeddings.create({ model, input: ['one', 'two'] });
    assert.deepEqual(
      r.data.map((d) => [...d.embedding]),
      [
        [0.25, -0.5, 1],
        [0.25, -0.5, 1],
      ],
    );
  },

  completions: async (client, model) =>
    assertEchoed((await client.completions.create({ model, prompt: 'hello there' })).choices[0].text),

  'JSON object': async (client, model) => {
    const r = await client.chat.completions.create({
      model,
      messages: [{ role: 'user', content: 'a city, as JSON' }],
      response_format: { type: 'json_object' },
    });
    assert.deepEqual(JSON.parse(r.choices[0].message.content), { city: 'Rome' });
  },

  document: async (client, model) => {
    const r = await client.chat.completions.create({
      model,
      messages: [
        {
          role: 'user',
          content: [
            { type: 'file', file: { filename: 'a.pdf', file_data: pdfURL } },
            { type: 'text', text: 'hello there' },
          ],
        },
      ],
    });
    assert.match(r.choices[0].message.content, /I read a document/);
  },

  'custom tool': async (client, model) => {
    const messages = [{ role: 'user', content: 'weather in Rome?' }];
    const tools = [{ type: 'custom', custom: { name: 'get_weather', description: 'takes a city' } }];
    const { message } = (await client.chat.completions.create({ model, messages, tools })).choices[0];
    assert.equal(message.tool_calls[0].custom.input, 'Rome');
    messages.push(message, { role: 'tool', tool_call_id: message.tool_calls[0].id, content: 'sunny' });
    assert.match(
      (await client.chat.completions.create({ model, messages, tools })).choices[0].message.content,
      /sunny/,
    );
  },

  'max tokens': async (client, model) => {
    const r = await client.chat.completions.create({
      model,
      messages: [{ role: 'user', content: longPrompt }],
      max_completion_tokens: 16,
    });
    assert.equal(r.choices[0].finish_reason, 'length');
  },

  'thinking, moved to others': async (client, model) => {
    const messages = [{ role: 'user', content: 'think: weather in both?' }];
    const ask = (m) =>
      client.chat.completions.create({ model: m, messages, tools: openaiTools, reasoning_effort: 'high' });
    const { message } = (await ask(model)).choices[0];
    messages.push(message, ...message.tool_calls.map((c) => ({ role: 'tool', tool_call_id: c.id, content: 'sunny' })));
    await continueOnOthers(model, async (other) =>
      assert.match((await ask(other)).choices[0].message.content, /sunny.*sunny/),
    );
  },

  ...errorFeatures(
    (client, model, content) => client.chat.completions.create({ model, messages: [{ role: 'user', content }] }),
    (client, model, content) =>
      client.chat.completions.stream({ model, messages: [{ role: 'user', content }] }).finalChatCompletion(),
    isOpenAIError,
  ),
};

// Features of the OpenAI SDK's Responses API.
const responses = {
  plain: async (client, model) => {
    const r = await client.responses.create({ model, instructions: 'Be brief.', input: 'hello there', store: false });
    assertEchoed(r.output_text);
    assertUsage(r.usage.input_tokens);
  },

  stream: async (client, model) => {
    const r = await client.responses.stream({ model, input: 'hello there', store: false }).finalResponse();
    assertEchoed(r.output_text);
    assertUsage(r.usage.output_tokens);
  },

  tools: async (client, model) => {
    const tools = [{ type: 'function', name: 'get_weather', parameters: citySchema, strict: true }];
    const input = [{ role: 'user', content: 'weather in both?' }];
    const first = await client.responses.stream({ model, input, tools, store: false }).finalResponse();
    const calls = first.output.filter((i) => i.type === 'function_call');
    assert.deepEqual(
      calls.map((c) => JSON.parse(c.arguments).city),
      ['Rome', 'Oslo'],
    );
    input.push(
      ...first.output,
      ...calls.map((c) => ({ type: 'function_call_output', call_id: c.call_id, output: 'sunny' })),
    );
    const next = await client.responses.create({
      model,
      input: [...input, { role: 'user', content: 'hello there' }],
      tools,
      store: false,
    });
    assert.match(next.output_text, /hello there|sunny/);
  },

  structured: async (client, model) => {
    const r = await client.responses.parse({
      model,
      input: 'where?',
      text: { format: { type: 'json_schema', name: 'place', strict: true, schema } },
      store: false,
    });
    assert.deepEqual(JSON.parse(r.output_text), { city: 'Rome', degrees: 7 });
  },

  image: async (client, model) => {
    const content = [
      { type: 'input_image', image_url: `data:image/png;base64,${base64PNG}`, detail: 'auto' },
      { type: 'input_text', text: 'hello there' },
    ];
    assert.match(
      (await client.responses.create({ model, input: [{ role: 'user', content }], store: false })).output_text,
      /I see an image/,
    );
  },

  document: async (client, model) => {
    const content = [
      { type: 'input_file', filename: 'a.pdf', file_data: pdfURL },
      { type: 'input_text', text: 'hello there' },
    ];
    assert.match(
      (await client.responses.create({ model, input: [{ role: 'user', content }], store: false })).output_text,
      /I read a document/,
    );
  },

  'custom tool': async (client, model) => {
    const input = [{ role: 'user', content: 'weather in Rome?' }];
    const tools = [{ type: 'custom', name: 'get_weather', description: 'takes a city' }];
    const { output } = await client.responses.stream({ model, input, tools, store: false }).finalResponse();
    const call = output.find((i) => i.type === 'custom_tool_call');
    assert.equal(call.input, 'Rome');
    input.push(...output, { type: 'custom_tool_call_output', call_id: call.call_id, output: 'sunny' });
    assert.match((await client.responses.create({ model, input, tools, store: false })).output_text, /sunny/);
  },

  'max tokens': async (client, model) => {
    const r = await client.responses
      .stream({ model, input: longPrompt, max_output_tokens: 16, store: false })
      .finalResponse();
    assert.equal(r.incomplete_details.reason, 'max_output_tokens');
  },

  'thinking, moved to others': async (client, model) => {
    const input = [{ role: 'user', content: 'think: weather in both?' }];
    const tools = [{ type: 'function', name: 'get_weather', parameters: citySchema, strict: true }];
    const ask = (m) =>
      client.responses
        .stream({
          model: m,
          input,
          tools,
          reasoning: { effort: 'high', summary: 'auto' },
          include: ['reasoning.encrypted_content'],
          store: false,
        })
        .finalResponse();
    const { output } = await ask(model);
    input.push(
      ...output,
      ...output
        .filter((i) => i.call_id)
        .map((c) => ({ type: 'function_call_output', call_id: c.call_id, output: 'sunny' })),
    );
    assert.match((await ask(model)).output_text, /sunny.*sunny/);
    await continueOnOthers(model, async (other) => assert.match((await ask(other)).output_text, /sunny.*sunny/));
  },

  ...errorFeatures(
    (client, model, input) => client.responses.create({ model, input, store: false }),
    (client, model, input) => client.responses.stream({ model, input, store: false }).finalResponse(),
    isOpenAIError,
  ),

  'stored, continued, deleted': async (client, model) => {
    const first = await client.responses.create({ model, input: 'hello there' });
    assertEchoed(
      (await client.responses.create({ model, input: 'hello there', previous_response_id: first.id })).output_text,
    );
    assert.equal((await client.responses.retrieve(first.id)).id, first.id);
    await client.responses.delete(first.id);
    await assert.rejects(client.responses.retrieve(first.id), { status: 404 });
  },
};

const anthropicTools = [{ name: 'get_weather', input_schema: citySchema, cache_control: { type: 'ephemeral' } }];

// Features of the Anthropic SDK's Messages API.
const messages = {
  plain: async (client, model) => {
    const r = await client.messages.create({
      model,
      max_tokens: 300,
      system: [{ type: 'text', text: 'Be brief.', cache_control: { type: 'ephemeral' } }],
      messages: [{ role: 'user', content: 'hello there' }],
    });
    assertEchoed(r.content[0].text);
    assertUsage(r.usage.input_tokens);
    assert.equal(r.stop_reason, 'end_turn');
  },

  stream: async (client, model) => {
    const r = await client.messages
      .stream({ model, max_tokens: 300, messages: [{ role: 'user', content: 'hello there' }] })
      .finalMessage();
    assertEchoed(r.content[0].text);
    assertUsage(r.usage.output_tokens);
  },

  tools: async (client, model) => {
    const turn = [{ role: 'user', content: 'weather in both?' }];
    const first = await client.messages
      .stream({ model, max_tokens: 300, messages: turn, tools: anthropicTools })
      .finalMessage();
    const calls = first.content.filter((b) => b.type === 'tool_use');
    assert.deepEqual(
      calls.map((c) => c.input.city),
      ['Rome', 'Oslo'],
    );
    assert.equal(first.stop_reason, 'tool_use');
    turn.push(
      { role: 'assistant', content: first.content },
      {
        role: 'user',
        content: calls.map((c) => ({ type: 'tool_result', tool_use_id: c.id, content: `sunny in ${c.input.city}` })),
      },
    );
    const last = await client.messages.create({ model, max_tokens: 300, messages: turn, tools: anthropicTools });
    assert.match(last.content[0].text, /sunny in Rome.*sunny in Oslo/);
  },

  thinking: async (client, model) => {
    const turn = [{ role: 'user', content: 'think: hello there' }];
    const thinking = { type: 'enabled', budget_tokens: 1024 };
    const first = await client.messages.create({ model, max_tokens: 2000, thinking, messages: turn });
    turn.push({ role: 'assistant', content: first.content }, { role: 'user', content: 'hello there' });
    assertEchoed(
      (await client.messages.create({ model, max_tokens: 2000, thinking, messages: turn })).content.at(-1).text,
    );
  },

  image: async (client, model) => {
    const source = { type: 'base64', media_type: 'image/png', data: base64PNG };
    const r = await client.messages.create({
      model,
      max_tokens: 300,
      messages: [
        {
          role: 'user',
          content: [
            { type: 'image', source },
            { type: 'text', text: 'hello there' },
          ],
        },
      ],
    });
    assert.match(r.content[0].text, /I see an image/);
  },

  document: async (client, model) => {
    const source = { type: 'base64', media_type: 'application/pdf', data: pdfURL.split(',')[1] };
    const r = await client.messages.create({
      model,
      max_tokens: 300,
      messages: [
        {
          role: 'user',
          content: [
            { type: 'document', source },
            { type: 'text', text: 'hello there' },
          ],
        },
      ],
    });
    assert.match(r.content[0].text, /I read a document/);
  },

  structured: async (client, model) => {
    const r = await client.messages.create({
      model,
      max_tokens: 300,
      messages: [{ role: 'user', content: 'where?' }],
      output_config: { format: { type: 'json_schema', schema } },
    });
    assert.deepEqual(JSON.parse(r.content[0].text), { city: 'Rome', degrees: 7 });
  },

  'max tokens': async (client, model) => {
    const r = await client.messages.create({
      model,
      max_tokens: 16,
      messages: [{ role: 'user', content: longPrompt }],
    });
    assert.equal(r.stop_reason, 'max_tokens');
  },

  'thinking, moved to others': async (client, model) => {
    const turn = [{ role: 'user', content: 'think: weather in both?' }];
    const ask = (m) =>
      client.messages
        .stream({
          model: m,
          max_tokens: 2000,
          thinking: { type: 'enabled', budget_tokens: 1024 },
          messages: turn,
          tools: anthropicTools,
        })
        .finalMessage();
    const { content } = await ask(model);
    turn.push(
      { role: 'assistant', content },
      {
        role: 'user',
        content: content
          .filter((b) => b.type === 'tool_use')
          .map((c) => ({ type: 'tool_result', tool_use_id: c.id, content: 'sunny' })),
      },
    );
    assert.match((await ask(model)).content.at(-1).text, /sunny.*sunny/);
    await continueOnOthers(model, async (other) =>
      assert.match((await ask(other)).content.at(-1).text, /sunny.*sunny/),
    );
  },

  ...errorFeatures(
    (client, model, content) =>
      client.messages.create({ model, max_tokens: 300, messages: [{ role: 'user', content }] }),
    (client, model, content) =>
      client.messages.stream({ model, max_tokens: 300, messages: [{ role: 'user', content }] }).finalMessage(),
    isAnthropicError,
  ),

  'count tokens': async (client, model) =>
    assertUsage(
      (await client.messages.countTokens({ model, messages: [{ role: 'user', content: 'hello there' }] })).input_tokens,
    ),
};

const weatherTool = tool({
  description: 'weather',
  inputSchema: jsonSchema(citySchema),

  execute: async ({ city }) => `sunny in ${city}`,
});

async function twoTurns(model, providerOptions) {
  const messages = [{ role: 'user', content: 'hello' }];
  const first = await generateText({ model, messages, maxRetries: 0, providerOptions });
  assertEchoed(
    (
      await generateText({
        model,
        messages: [...messages, ...first.response.messages, { role: 'user', content: 'hello there' }],
        maxRetries: 0,
        providerOptions,
      })
    ).text,
  );
}

// Features of the Vercel AI SDK.
const aiSDK = {
  'tool loop': async (provider, model) => {
    const r = await generateText({
      model: provider(model),
      prompt: 'weather in both?',
      tools: { get_weather: weatherTool },
      stopWhen: stepCountIs(3),
      maxRetries: 0,
    });
    assert.match(r.text, /sunny in Rome.*sunny in Oslo/);
  },

  'two turns': (provider, model) => twoTurns(provider(model)),

  'thinking tool loop': async (provider, model) => {
    const providerOptions = {
      openai: { reasoningEffort: 'high', reasoningSummary: 'auto', forceReasoning: true },
      bulkhead: { reasoningEffort: 'high' },
      anthropic: { thinking: { type: 'enabled', budgetTokens: 1024 } },
    };
    const r = streamText({
      model: provider(model),
      prompt: 'think: weather in both?',
      tools: { get_weather: weatherTool },
      stopWhen: stepCountIs(3),
      maxRetries: 0,
      providerOptions,
    });
    assert.match(await r.text, /sunny in Rome.*sunny in Oslo/);
  },

  stream: async (provider, model) => {
    const r = streamText({ model: provider(model), prompt: 'hello there', maxRetries: 0, onError() {} });
    let text = '';
    for await (const part of r.fullStream) {
      if (part.type === 'error') throw part.error;
      if (part.type === 'text-delta') text += part.text;
    }
    assertEchoed(text);
    assertUsage((await r.totalUsage).outputTokens);
  },

  structured: async (provider, model) => {
    const r = await generateText({
      model: provider(model),
      prompt: 'where?',
      output: Output.object({ schema: jsonSchema(schema) }),
      maxRetries: 0,
    });
    assert.deepEqual(r.output, { city: 'Rome', degrees: 7 });
  },
};

const langchain = {
  'tool loop': async (make, model) => {
    const llm = make(model).bindTools([
      { name: 'get_weather', description: 'weather', schema: z.object({ city: z.string() }) },
    ]);
    const turn = [new HumanMessage('weather in both?')];
    const first = await llm.invoke(turn);
    assert.deepEqual(
      first.tool_calls.map((c) => c.args.city),
      ['Rome', 'Oslo'],
    );
    const last = await llm.invoke([
      ...turn,
      first,
      ...first.tool_calls.map((c) => new ToolMessage({ tool_call_id: c.id, content: 'sunny' })),
    ]);
    assert.match(last.text, /sunny/);
  },

  stream: async (make, model) => {
    let all;
    for await (const chunk of await make(model).stream('hello there')) all = all ? all.concat(chunk) : chunk;
    assertEchoed(all.text);
    assertUsage(all.usage_metadata.output_tokens);
  },
};

const agents = {
  'tool loop': async (runner, model) => {
    const getWeather = agentTool({
      name: 'get_weather',
      description: 'weather',
      parameters: z.object({ city: z.string() }),
      execute: ({ city }) => `sunny in ${city}`,
    });
    const r = await runner.run(
      new Agent({ name: 'a', instructions: 'Be brief.', model, tools: [getWeather] }),
      'weather in both?',
    );
    assert.match(r.finalOutput, /sunny in Rome.*sunny in Oslo/);
  },
};

// clients returns [name, client, features] for each SDK, configured for a gateway URL and a key.
export function clients(url, apiKey) {
  const openai = { baseURL: `${url}/v1`, apiKey, maxRetries: 0 };
  const anthropic = { baseURL: url, apiKey, maxRetries: 0 };
  const chain = { maxRetries: 0, maxTokens: 300 };
  const provider = new OpenAIProvider({ openAIClient: new OpenAI(openai), useResponses: true });
  return [
    ['openai 6, chat', new OldOpenAI(openai), chat],
    ['openai 7, chat', new OpenAI(openai), chat],
    ['openai 7, responses', new OpenAI(openai), responses],
    ['@anthropic-ai/sdk 0', new OldAnthropic(anthropic), messages],
    ['@anthropic-ai/sdk 1', new Anthropic(anthropic), messages],
    [
      'AI SDK, openai',
      createOpenAI(openai),
      {
        ...aiSDK,
        'two turns, store: false': (provider, model) => twoTurns(provider(model), { openai: { store: false } }),
      },
    ],
    [
      'AI SDK, compatible',
      createOpenAICompatible({ ...openai, name: 'bulkhead', supportsStructuredOutputs: true, includeUsage: true }),
      aiSDK,
    ],
    ['AI SDK, anthropic', createAnthropic({ ...anthropic, baseURL: `${url}/v1` }), aiSDK],
    ['LangChain, openai', (model) => new ChatOpenAI({ ...chain, model, apiKey, configuration: openai }), langchain],
    [
      'LangChain, anthropic',
      (model) => new ChatAnthropic({ ...chain, model, apiKey, anthropicApiUrl: url }),
      langchain,
    ],
    ['@openai/agents', new Runner({ modelProvider: provider, tracingDisabled: true }), agents],
  ];
}
