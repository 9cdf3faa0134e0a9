// Coding agents do a small task headless, with their own tools, through a gateway of their own:
//
//   node agents.mjs PROGRAMS [AGENT ...]
//
// They are set up by the lines of docs/agents.md, word by word. Each reads a script, mends it and runs it,
// as the simulated model tells it, on a model of every provider. PROGRAMS is the folder with the built
// programs. The outcome must be that of matrix.md; UPDATE=1 writes it.
// MODELS names fewer models. TURNS is how many commands an agent runs before the task, WINDOW how many
// tokens the models read: together they show whether a conversation survives its being cut.

import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { start } from './gateway.mjs';
import { models } from './sim/all.mjs';
import { assignment, task } from './sim/task.mjs';

const [programs, ...chosen] = process.argv.slice(2);
const turns = Number(process.env.TURNS ?? 0);
const bin = new URL('agents/node_modules/.bin', import.meta.url).pathname;
const page = readFileSync(new URL('../../../docs/agents.md', import.meta.url), 'utf8');

// headless is what stands behind an agent's last line there when nobody sits there: it
// may use its tools without asking, and ends when it is done.
const headless = {
  claude: '-p "$PROMPT" --allowedTools Bash Read Edit', codex: 'exec --skip-git-repo-check --dangerously-bypass-approvals-and-sandbox "$PROMPT"',
  opencode: 'run --auto "$PROMPT"', qwen: '--yolo "$PROMPT"', cn: '-p --auto "$PROMPT"', cline: '--yolo "$PROMPT"',
};

// lines returns what the page has a person type for an agent and a model.
function lines(agent, model) {
  const [, text] = new RegExp(`\\n# ${agent}\\b.*\\n([^]*?)\\n(?:\\n#|\`\`\`)`).exec(page);
  const at = text.lastIndexOf('\n') + 1;
  const [program, ...args] = text.slice(at).split(' ');
  const last = agent === 'opencode' ? `${program} ${headless[agent]} ${args.join(' ')}` : `${program} ${args.join(' ')} ${headless[agent]}`;
  return (text.slice(0, at) + last).replace(/\bfast\b/g, model).replace(/200000/g, process.env.WINDOW ?? '200000');
}

// finish runs lines in a shell to their end and returns exit code and output; after a while they are killed.
function finish(script, options) {
  return new Promise((resolve) => {
    const child = spawn('bash', ['-ec', script], { ...options, stdio: ['ignore', 'pipe', 'pipe'], detached: true });
    const timer = setTimeout(() => process.kill(-child.pid, 'SIGKILL'), 180_000 + turns * 5_000);
    let output = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => { output += chunk; });
    child.on('close', (code) => { clearTimeout(timer); resolve({ code, output }); });
  });
}

// outcome has an agent do the task on a model: "ok", or what came of it.
async function outcome(node, agent, model) {
  const home = join(node.work, `${agent}-${model}`);
  const folder = join(home, 'work');
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, task.file), task.wrong);
  const before = node.servers[model].seen.length;
  const env = {
    PATH: `${bin}:${process.env.PATH}`, HOME: home, BULKHEAD_URL: node.url, BULKHEAD_KEY: node.key, PROMPT: assignment(folder, turns),
    CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: '1', DISABLE_AUTOUPDATER: '1', IS_SANDBOX: '1',
  };
  const begun = Date.now();
  const { code, output } = await finish(lines(agent, model), { cwd: folder, env });
  const answer = join(folder, task.answer);
  const seen = node.servers[model].seen.slice(before);
  if (process.env.SEEN) writeFileSync(join(process.env.SEEN, `${agent}-${model}.json`), JSON.stringify(seen));
  const done = code === 0 && existsSync(answer) && readFileSync(answer, 'utf8').trim() === '42';
  console.log(`${agent} on ${model}: ${done ? 'ok' : 'FAILS'}, ${seen.filter((s) => s.path).length} requests in ${Math.round((Date.now() - begun) / 1000)} s`);
  if (done) return 'ok';
  console.log(output.slice(-3000), JSON.stringify(seen.filter((s) => s.refused)).slice(0, 1500));
  return 'FAILS';
}

// table has the rows of matrix.md, and those that have come out otherwise.
const file = new URL('matrix.md', import.meta.url);
let table = readFileSync(file, 'utf8');
const wrong = [];
const some = Boolean(process.env.MODELS);

const node = await start(programs);
try {
  for (const agent of Object.keys(headless).filter((a) => !chosen.length || chosen.includes(a))) {
    const cells = await Promise.all(models.map((model) => outcome(node, agent, model)));
    const row = `| ${agent} | ${cells.join(' | ')} |`;
    if (some ? cells.includes('FAILS') : !table.includes(`\n${row}\n`)) wrong.push(row);
    table = table.replace(new RegExp(`\n\\| ${agent} \\|.*`), `\n${row}`);
  }
} finally {
  await node.stop();
}
if (process.env.UPDATE && !some) writeFileSync(file, table);
else if (wrong.length) {
  console.error(`\nThe table in scripts/compat/clients/matrix.md says otherwise; \`make agents UPDATE=1\` writes it.\n${wrong.join('\n')}`);
  process.exitCode = 1;
}
process.exit();
