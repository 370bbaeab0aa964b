// Keeps what a page shows current, and withdraws what it cannot renew.
import {pause} from './api.js';
import {failure, fill, h, loading, sentence} from './dom.js';
import {timeText} from './format.js';

export const RENEW_EVERY = 10e3;
const RESPONSE_WITHIN = 30e3;

// Until `signal` aborts, calls `use` with {value}, which `load` resolved to, or with {error}.
export async function keepCurrent(signal, load, use) {
  let heard = Date.now(), due = heard + RESPONSE_WITHIN;
  // By the clock, since timers stand still while a machine sleeps, and slow down in a hidden tab.
  const watch = () => {
    if (Date.now() < due) return;
    due = Infinity;
    use({error: new Error(`the keeper has not responded since ${timeText(heard)} UTC`)});
  };
  const timer = setInterval(watch, 1000);
  document.addEventListener('visibilitychange', watch, {signal});
  signal.addEventListener('abort', () => clearInterval(timer));
  for (;;) {
    const report = await load().then((value) => ({value}), (error) => ({error}));
    if (signal.aborted) return;
    heard = Date.now();
    due = heard + RENEW_EVERY + RESPONSE_WITHIN;
    use(report);
    await pause(RENEW_EVERY, signal);
  }
}

// For a page that shows a state: calls `draw` whenever what `load` resolves to has changed, with a signal for that drawing.
export function keepPage({root, signal}, load, draw) {
  let shown, drawn = new AbortController();
  signal.addEventListener('abort', () => drawn.abort());
  keepCurrent(signal, load, ({value, error}) => {
    const state = JSON.stringify(error?.message ?? value);
    if (state === shown) return;
    shown = state;
    drawn.abort();
    drawn = new AbortController();
    if (error) fill(root, failure(error));
    else draw(value, drawn.signal);
  });
}

// For a page that answers a question about the past: calls `draw` once, with its element and the timelines, as soon as the backups can be read.
// The answer and its commands stay through an outage, below a notice.
export function keepAnswer({root, signal, api}, draw) {
  const outage = h('.stack'), body = h('.stack', loading());
  let answered;
  fill(root, outage, body);
  keepCurrent(signal, () => api('windows'), ({value, error}) => {
    if (error && !answered) return fill(body, failure(error));
    fill(outage, error && h('.notice.bad', {role: 'alert'}, h('p', sentence(error.message), ` This page shows what was known at ${timeText(answered)} UTC.`)));
    if (answered) return;
    answered = Date.now();
    draw(body, value.result);
  });
}
