// Runs real coding agents without a terminal against a gateway that this script starts:
//
//   node agents.mjs BIN_DIR [AGENT ...]
//
// Each agent is configured with the exact commands in docs/integrations/coding-agents.md. Directed by the simulated
// model, it reads a script, fixes it and runs it, once for each provider. The results must match
// matrix.md; UPDATE=1 rewrites that file.
//
// MODELS selects a subset of the models. TURNS is the number of commands that an agent runs before
// the task, and WINDOW is the models' context size in tokens. Together they test whether a
// conversation survives compaction.

import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { start } from './gateway.mjs';
import { models } from './sim/all.mjs';
import { assignment, task } from './sim/task.mjs';

const [programs, ...chosen] = process.argv.slice(2);
const turns = Number(process.env.TURNS ?? 0);
const bin = new URL('agents/node_modules/.bin', import.meta.url).pathname;
const page = readFileSync(new URL('../../../docs/integrations/coding-agents.md', import.meta.url), 'utf8');

// headlessFlags makes each agent use its tools without confirmation and exit when it is done.
const headlessFlags = {
  claude: '-p "$PROMPT" --allowedTools Bash Read Edit',
  codex: 'exec --skip-git-repo-check --dangerously-bypass-approvals-and-sandbox "$PROMPT"',
  opencode: 'run --auto "$PROMPT"',
  qwen: '--yolo "$PROMPT"',
  cn: '-p --auto "$PROMPT"',
  cline: '--yolo "$PROMPT"',
};

// setupScript returns the commands of docs/integrations/coding-agents.md for an agent, adapted to the model.
// They are in the code block whose last line starts the agent.
function setupScript(agent, model) {
  const blocks = [...page.matchAll(/^```console\n([^]*?)\n```/gm)].map((match) => match[1]);
  const text = blocks.find((block) => block.split('\n').at(-1).split(' ')[0] === agent);
  const at = text.lastIndexOf('\n') + 1;
  const [program, ...args] = text.slice(at).split(' ');
  const last =
    agent === 'opencode'
      ? `${program} ${headlessFlags[agent]} ${args.join(' ')}`
      : `${program} ${args.join(' ')} ${headlessFlags[agent]}`;
  return (text.slice(0, at) + last).replace(/\bfast\b/g, model).replace(/200000/g, process.env.WINDOW ?? '200000');
}

// runShell runs a script, kills it after a timeout, and returns its exit code and output.
function runShell(script, options) {
  return new Promise((resolve) => {
    const child = spawn('bash', ['-ec', script], { ...options, stdio: ['ignore', 'pipe', 'pipe'], detached: true });
    const timer = setTimeout(() => process.kill(-child.pid, 'SIGKILL'), 180_000 + turns * 5_000);
    let output = '';
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk) => {
        output += chunk;
      });
    child.on('close', (code) => {
      clearTimeout(timer);
      resolve({ code, output });
    });
  });
}

// runTask lets an agent do the task with a model, and returns "ok" or "FAILS".
async function runTask(node, agent, model) {
  const home = join(node.work, `${agent}-${model}`);
  const folder = join(home, 'work');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, task.file), task.wrong);
  const before = node.servers[model].seen.length;
  const env = {
    PATH: `${bin}:${process.env.PATH}`,
    HOME: home,
    BULKHEAD_URL: node.url,
    BULKHEAD_KEY: node.key,
    PROMPT: assignment(folder, turns),
    CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1',
    DISABLE_AUTOUPDATER: '1',
    IS_SANDBOX: '1',
  };
  const begun = Date.now();
  const { code, output } = await runShell(setupScript(agent, model), { cwd: folder, env });
  const resultFile = join(folder, task.resultFile);
  const seen = node.servers[model].seen.slice(before);
  if (process.env.SEEN) writeFileSync(join(process.env.SEEN, `${agent}-${model}.json`), JSON.stringify(seen));
  const done = code === 0 && existsSync(resultFile) && readFileSync(resultFile, 'utf8').trim() === '42';
  console.log(
    `${agent} on ${model}: ${done ? 'ok' : 'FAILS'}, ${seen.filter((s) => s.path).length} requests in ${Math.round((Date.now() - begun) / 1000)} s`,
  );
  if (done) return 'ok';
  console.log(output.slice(-3000), JSON.stringify(seen.filter((s) => s.refused)).slice(0, 1500));
  return 'FAILS';
}

const file = new URL('matrix.md', import.meta.url);
let table = readFileSync(file, 'utf8');
const wrong = []; // rows that differ from matrix.md
const isPartialRun = Boolean(process.env.MODELS);

const node = await start(programs);
try {
  for (const agent of Object.keys(headlessFlags).filter((a) => !chosen.length || chosen.includes(a))) {
    const cells = await Promise.all(models.map((model) => runTask(node, agent, model)));
    const row = `| ${agent} | ${cells.join(' | ')} |`;
    if (isPartialRun ? cells.includes('FAILS') : !table.includes(`\n${row}\n`)) wrong.push(row);
    table = table.replace(new RegExp(`\n\\| ${agent} \\|.*`), `\n${row}`);
  }
} finally {
  await node.stop();
}
if (process.env.UPDATE && !isPartialRun) writeFileSync(file, table);
else if (wrong.length) {
  console.error(
    `\nThese results differ from scripts/compat/clients/matrix.md; \`make agents UPDATE=1\` updates it.\n${wrong.join('\n')}`,
  );
  process.exitCode = 1;
}
process.exit();
