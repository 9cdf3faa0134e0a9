// The console's only script. It redeems one-time links, copies keys, loads page fragments and shows live requests.

const maxRows = 200;
const refreshMS = 3000;
const find = (selector) => document.querySelector(selector);

// The page's only Trusted Types policy. It is applied only to responses of the console.
const rules = { createHTML: (html) => html };
const policy = window.trustedTypes?.createPolicy('console', rules) ?? rules;

function parseHTML(html) {
  const template = document.createElement('template');
  template.innerHTML = policy.createHTML(html);
  return template.content;
}

// Live updates stop while the tab is hidden or the user has paused them.
let paused = false;
const isSuspended = () => paused || document.hidden;
find('#pause')?.addEventListener('click', ({ target }) => {
  paused = !paused;
  target.textContent = paused ? 'Resume' : 'Pause';
});

// replaceContent replaces the content of element if its text has changed, and keeps focus and scroll position.
function replaceContent(element, fresh) {
  if (fresh.textContent === element.textContent) return;
  const focused = [...element.querySelectorAll('a, .table')].indexOf(document.activeElement);
  const scrolled = element.querySelector('.table')?.scrollLeft;
  element.replaceChildren(fresh);
  element.querySelectorAll('a, .table')[focused]?.focus({ preventScroll: true });
  element.querySelector('.table')?.scrollTo(scrolled, 0);
}

// load replaces the content of element. If that fails, the old content stays and is marked as stale.
async function load(element, url) {
  try {
    const response = await fetch(url);
    if (response.status === 401) return location.reload(); // The server redirects to the sign-in page.
    if (!response.ok) throw new Error(response.statusText);
    replaceContent(element, parseHTML(await response.text()));
    element.dataset.state = 'loaded';
  } catch {
    element.dataset.state = 'stale';
  }
}

function refresh(element) {
  setTimeout(async () => {
    if (!isSuspended()) await load(element, element.dataset.refresh);
    refresh(element);
  }, refreshMS);
}

// follow adds the rows that the server sends to the table in element.
function follow(element) {
  const body = element.querySelector('tbody');
  const showState = (text, badgeClass) => Object.assign(find('#live-state'), { textContent: text, className: `badge ${badgeClass}` });
  const started = (row) => row.querySelector('time').dateTime;
  let source;
  function connect() {
    source?.close();
    if (isSuspended()) return showState('paused', 'quiet');
    source = new EventSource(element.dataset.live);
    source.onopen = () => showState('live', 'ok');
    source.onerror = () => showState(source.readyState === EventSource.CLOSED ? 'ended: reload the page' : 'reconnecting', 'warn');
    source.onmessage = ({ data }) => {
      const row = parseHTML(data).firstElementChild;
      if (document.getElementById(row.id)) return;
      body.querySelector('.empty')?.remove();
      body.insertBefore(row, [...body.rows].find((other) => started(other) <= started(row)) ?? null);
      body.rows[maxRows]?.remove();
    };
  }
  document.addEventListener('visibilitychange', connect);
  find('#pause').addEventListener('click', connect);
  connect();
}

// redeemLink submits the secret in the URL's fragment and removes it from the browser's history.
function redeemLink() {
  const field = find('#link');
  if (!field || !location.hash) return;
  field.value = location.hash;
  history.replaceState(null, '', location.pathname);
  if (!find('#cross-site-warning')) field.form.submit(); // Otherwise another site could sign its visitors in to its own account.
}

find('#copy')?.addEventListener('click', async ({ target }) => {
  find('#secret').select();
  try {
    await navigator.clipboard.writeText(find('#secret').value);
    target.textContent = 'Copied';
  } catch {
    target.textContent = 'Selected: copy it manually';
  }
});

redeemLink();
addEventListener('hashchange', redeemLink);
document.querySelectorAll('[data-load]').forEach((element) => load(element, element.dataset.load));
document.querySelectorAll('[data-refresh]').forEach(refresh);
document.querySelectorAll('[data-live]').forEach(follow);
find('nav')?.scrollTo(find('[aria-current]')?.offsetLeft - 48, 0);
