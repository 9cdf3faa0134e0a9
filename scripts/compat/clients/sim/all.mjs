// Starts all simulated providers, and defines the manifests that make them a tenant's models.

import * as anthropic from './anthropic.mjs';
import * as bedrock from './bedrock.mjs';
import * as gemini from './gemini.mjs';
import * as openai from './openai.mjs';

// secrets maps the environment variables that the manifests refer to, to the providers' credentials.
export const secrets = { SIM_KEY: 'sim-secret', SIM_AWS: 'AKIASIM:aws-secret' };

// models lists the routes: OpenAI, a server with only Chat Completions, Anthropic, Gemini and Bedrock.
export const models = (process.env.MODELS ?? 'gpt,local,claude,gemini,nova').split(',');

export async function start() {
  return {
    gpt: await openai.start(secrets.SIM_KEY),
    local: await openai.start(secrets.SIM_KEY, { responses: false }),
    claude: await anthropic.start(secrets.SIM_KEY),
    gemini: await gemini.start(secrets.SIM_KEY),
    nova: await bedrock.start({ id: 'AKIASIM', secret: 'aws-secret' }),
  };
}

// specs holds, for each route, the provider's spec, the path of its base URL, and the upstream model.
const specs = {
  gpt: ['adapter: openai', '/v1', 'gpt-5'],
  local: ['adapter: openai, options: {responses: "off"}', '/v1', 'qwen'],
  claude: ['adapter: anthropic', '', 'claude-sonnet'],
  gemini: ['adapter: gemini', '/v1beta', 'gemini-flash'],
  nova: ['adapter: bedrock, auth: aws, options: {region: eu-west-1}', '', '"global.amazon.nova-2-lite-v1:0"'],
};

export const manifest = (servers) => `kind: Tenant
metadata: {name: clients}
spec: {owner: dev@example.com, cost_center: CC-1}
---
kind: Project
metadata: {name: app, tenant: clients}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: clients, project: app}
spec: {owner: dev@example.com}
${models
  .map(
    (name) => `---
kind: Provider
metadata: {name: ${name}, tenant: clients}
spec: {${specs[name][0]}, base_url: "http://127.0.0.1:${servers[name].port}${specs[name][1]}", allow_private: true, credential: {env: ${name === 'nova' ? 'SIM_AWS' : 'SIM_KEY'}}}
---
kind: Route
metadata: {name: ${name}, tenant: clients}
spec: {targets: [{provider: ${name}, model: ${specs[name][2]}, context: ${process.env.WINDOW ?? 200000}}]}
`,
  )
  .join('')}`;
