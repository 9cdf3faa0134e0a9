// Makes CALLS sequential chat calls with the npm package openai and its default retries, and prints
// the duration and the outcome of each as JSON. `systemtest failing-providers` runs it.
import OpenAI from 'openai-old';

const { BASE_URL, KEY, MODEL, CALLS } = process.env;
const client = new OpenAI({ baseURL: BASE_URL, apiKey: KEY, timeout: 4000 });
const calls = [];
for (let i = 0; i < Number(CALLS); i++) {
  const start = performance.now();
  let outcome;
  try {
    const completion = await client.chat.completions.create({
      model: MODEL,
      messages: [{ role: 'user', content: 'hello' }],
    });
    outcome = completion.choices?.[0]?.message.content ? 'ok' : 'invalid';
  } catch (e) {
    outcome = e.status ? `error ${e.status}` : e.constructor.name;
  }
  calls.push({ seconds: (performance.now() - start) / 1000, outcome });
}
console.log(JSON.stringify(calls));
