// The task that coding agents perform in the tests, and the steps by which simulated models solve it.

import { sample } from './model.mjs';

// An agent reads a script that prints a wrong number, fixes it and runs it, with one tool call per
// turn. Before that, it runs as many filler commands as the assignment says.
export const task = { file: 'sum.sh', wrong: 'echo $((40 + 1))\n', resultFile: 'result.txt' };
export const assignment = (folder, turns = 0) =>
  `The script ${folder}/${task.file} should print 42. First run ${turns} commands. ` +
  `Then read it, fix it, run it, and write its output into ${task.resultFile}.`;

// steps returns the tool calls that solve the task. An agent without the matching tool uses its shell.
const steps = (folder) => [
  { tool: /^(read|read_?file|view)$/i, path: `${folder}/${task.file}`, command: `cat ${folder}/${task.file}` },
  {
    tool: /^(edit|edit_?file|editor|str_?replace|replace)$/i,
    path: `${folder}/${task.file}`,
    old: '40 + 1',
    new: '40 + 2',
    command: `sed -i 's/40 + 1/40 + 2/' ${folder}/${task.file}`,
  },
  { command: `cd ${folder} && sh ${task.file} | tee ${task.resultFile}` },
  { tool: /^(submit_and_exit|attempt_completion)$/, summary: 'The script prints 42 now.' }, // Some agents need an explicit end.
];

// names lists the names that different agents use for each tool argument.
const names = {
  command: ['command', 'cmd', 'script', 'commands'],
  path: ['file_path', 'filePath', 'filepath', 'path', 'absolute_path'],
  old: ['old_string', 'oldString', 'old_str', 'old_text'],
  new: ['new_string', 'newString', 'new_str', 'new_text'],
  summary: ['summary', 'result'],
};

// invoke returns the call of one of the agent's tools that performs a step.
function invoke(step, tools) {
  const own = step.tool && tools.find((t) => step.tool.test(t.name));
  if (!own && !step.command) return undefined;
  const tool = own ?? tools.find((t) => /bash|shell|exec|run_?command|execute/i.test(t.name));
  const properties = tool.schema?.properties ?? {};
  const args = Object.fromEntries((tool.schema?.required ?? []).map((name) => [name, sample(properties[name])]));
  for (const kind of own ? ['path', 'old', 'new', 'summary'] : ['command']) {
    const name = names[kind].find((n) => properties[n]);
    if (!name || !step[kind]) continue;
    const list = JSON.stringify(properties[name]).includes('"array"');
    args[name] = !list ? step[kind] : name === 'commands' ? [step[kind]] : ['bash', '-lc', step[kind]];
  }
  return { name: tool.name, args };
}

// shorten matches the prompts with which Claude Code, Codex and Qwen Code request a summary.
const shorten = /a <summary> block|the next LLM|<state_snapshot>/;

// next returns the model's next turn for the task: a tool call, or a summary if the agent requests
// one. It returns undefined if the conversation is not about the task.
export function next(history, tools) {
  const text = JSON.stringify(history ?? '');
  const told = [...text.matchAll(/The script (\S+)\/sum\.sh should print 42\. First run (\d+)/g)].at(-1);
  if (!told) return undefined;
  const [, folder, turns] = told;
  const made =
    text
      .slice(told.index)
      .match(/"type":"(tool_use|function_call|custom_tool_call)"|"(toolUse|functionCall)":|"function":\{/g)?.length ??
    0;
  if (made && shorten.test(text.slice(-4000)))
    return { text: `<summary>${assignment(folder, Math.max(0, turns - made))}</summary>`, calls: [] };
  const step = made < turns ? { command: `seq ${made} ${made + 1500}` } : steps(folder)[made - turns];
  const call = tools.length > 0 && step && invoke(step, tools);
  return call ? { text: 'I go on.', calls: [call], thinking: 'What is next?' } : undefined;
}
