// The job that coding agents do headless, as the simulated models solve it.

import { sample } from './brain.mjs';

// task is done with one call of a tool a turn: an agent reads a script that prints a wrong
// number, mends it and runs it. Before that it runs as many commands as the assignment says.
export const task = { file: 'sum.sh', wrong: 'echo $((40 + 1))\n', answer: 'answer.txt' };
export const assignment = (folder, turns = 0) => `The script ${folder}/${task.file} should print 42. First run ${turns} commands. Then read it, mend it, run it, and write what it prints into ${task.answer}.`;

// steps are the calls that solve the task in a folder. What an agent has no tool for it does by its shell.
const steps = (folder) => [
  { tool: /^(read|read_?file|view)$/i, path: `${folder}/${task.file}`, command: `cat ${folder}/${task.file}` },
  { tool: /^(edit|edit_?file|editor|str_?replace|replace)$/i, path: `${folder}/${task.file}`, old: '40 + 1', new: '40 + 2', command: `sed -i 's/40 + 1/40 + 2/' ${folder}/${task.file}` },
  { command: `cd ${folder} && sh ${task.file} | tee ${task.answer}` },
  { tool: /^(submit_and_exit|attempt_completion)$/, summary: 'The script prints 42 now.' }, // some want to be told the end
];

// names are what agents call the arguments of their tools.
const names = {
  command: ['command', 'cmd', 'script', 'commands'], path: ['file_path', 'filePath', 'filepath', 'path', 'absolute_path'],
  old: ['old_string', 'oldString', 'old_str', 'old_text'], new: ['new_string', 'newString', 'new_str', 'new_text'], summary: ['summary', 'result'],
};

// invoke returns the call of a step by a tool of the agent.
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

// shorten is in the words with which Claude Code, Codex and Qwen Code ask for a conversation in short.
const shorten = /a <summary> block|the next LLM|<state_snapshot>/;

// next returns what a model does next for the task that a conversation is about: a call, or a
// text for an agent that wants the conversation in short; undefined = it is about something else.
export function next(history, tools) {
  const text = JSON.stringify(history ?? '');
  const told = [...text.matchAll(/The script (\S+)\/sum\.sh should print 42\. First run (\d+)/g)].at(-1);
  if (!told) return undefined;
  const [, folder, turns] = told;
  const made = text.slice(told.index).match(/"type":"(tool_use|function_call|custom_tool_call)"|"(toolUse|functionCall)":|"function":\{/g)?.length ?? 0;
  if (made && shorten.test(text.slice(-4000))) return { text: `<summary>${assignment(folder, Math.max(0, turns - made))}</summary>`, calls: [] };
  const step = made < turns ? { command: `seq ${made} ${made + 1500}` } : steps(folder)[made - turns];
  const call = tools.length > 0 && step && invoke(step, tools);
  return call ? { text: 'I go on.', calls: [call], thinking: 'What is next?' } : undefined;
}
