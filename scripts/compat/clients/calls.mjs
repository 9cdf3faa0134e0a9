// Makes CALLS chat calls, one after the other, with the npm openai client and its own
// retries; prints how long each took and how it ended. It waits 4 s for an answer.
import OpenAI from 'openai-old';

const { BASE_URL, KEY, MODEL, CALLS } = process.env;
const client = new OpenAI({ baseURL: BASE_URL, apiKey: KEY, timeout: 4000 });
const calls = [];
for (let i = 0; i < Number(CALLS); i++) {
  const start = performance.now();
  let end;
  try {
    const answer = await client.chat.completions.create({ model: MODEL, messages: [{ role: 'user', content: 'hello' }] });
    end = answer.choices?.[0]?.message.content === 'answer' ? 'answer' : 'nonsense';
  } catch (e) {
    end = e.status ? `error ${e.status}` : e.constructor.name;
  }
  calls.push({ seconds: (performance.now() - start) / 1000, end });
}
console.log(JSON.stringify(calls));
