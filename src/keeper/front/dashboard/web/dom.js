// Builds elements. Strings only ever become text nodes, so nothing from a cluster is parsed as HTML.

// Control characters and those that reorder text are shown as escapes.
const INVISIBLE = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;
const visible = (text) => text.replace(INVISIBLE, (c) => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'));

// Nested arrays are flattened; null, undefined, false and '' are left out.
export function fill(element, ...children) {
  const kept = children.flat(Infinity).filter((child) => child || child === 0);
  element.replaceChildren(...kept.map((child) => (child instanceof Node ? child : visible(String(child)))));
  return element;
}

// As fill, for content that is refreshed: what was open stays open, and the keyboard's focus stays.
export function refill(element, ...children) {
  const all = (selector) => [...element.querySelectorAll(selector)];
  const open = all('details[open]').map((one) => one.className);
  const focused = all('a, button, summary').indexOf(document.activeElement);
  fill(element, children);
  for (const one of all('details')) one.open = open.includes(one.className);
  all('a, button, summary')[focused]?.focus({preventScroll: true});
}

// h('p.muted.small', {title: 'x', onclick: f}, 'text', child). The attributes are optional.
export function h(selector, ...children) {
  const [tag, ...classes] = selector.split('.');
  const element = document.createElement(tag || 'div');
  element.classList.add(...classes);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) element.addEventListener(name.slice(2), value);
    else if (name === 'style') Object.assign(element.style, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? '' : value);
  }
  return fill(element, children);
}

export const announce = (text) => fill(document.getElementById('announce'), text);

export function link(cluster, page = '', parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return `#/${encodeURIComponent(cluster)}/${page}${query && '?' + query}`;
}

// Handles a form's submission: shows `page` with the fields as its parameters.
export const submitTo = (cluster, page) => (event) => {
  event.preventDefault();
  const target = link(cluster, page, Object.fromEntries(new FormData(event.target)));
  if (target === location.hash) dispatchEvent(new Event('hashchange'));
  else location.hash = target;
};

export function command(text) {
  const code = h('code', text.split(/( )/).map((word) => (word === ' ' ? word : h('span', word))));  // lines break between words
  const copy = h('button', {type: 'button', 'aria-label': 'Copy the command', onclick: async () => {
    try {
      await navigator.clipboard.writeText(text);
      copy.textContent = 'Copied';
    } catch {
      // Browsers offer no clipboard over plain HTTP, except on localhost.
      getSelection().selectAllChildren(code);
      copy.textContent = 'Selected';
    }
    announce(copy.textContent);
    setTimeout(() => (copy.textContent = 'Copy'), 1500);
  }}, 'Copy');
  return h('.command', code, copy);
}

// A message of the keeper as a sentence: capitalised, with a full stop, and with `code` set as such.
export function sentence(text) {
  const capitalised = text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase());
  return capitalised.replace(/[^.?!]$/, '$&.').split('`').map((part, i) => (i % 2 ? h('code', part) : part));
}

export const badge = (tone, text) => h(`span.badge.${tone}`, text);
export const notice = (tone, ...children) => h(`.notice.stack.tight.${tone}`, children);
export const failure = (error) => h('.notice.bad', {role: 'alert'}, h('p', sentence(error.message)));
export const warnings = (texts) => texts.length > 0 && notice('warn', texts.map((text) => h('p', sentence(text))));
export const loading = () => h('p.muted', {'aria-busy': 'true'}, 'Loading…');
export const swatch = (classes, text) => h('span', h(`span.swatch.${classes}`), text);
export const field = (label, attributes) => h('label.field', label, h('input', {autocomplete: 'off', spellcheck: 'false', ...attributes}));

export const headline = (tone, title, subtitle) => h('.headline',
  tone && h(`.sign.${tone}`, {'aria-hidden': 'true'}, {good: '✓', plain: '…'}[tone] ?? '!'),
  h('div', h('h1', title), h('p.muted', subtitle)));

// Each item is [label, value, note].
export const facts = (...items) => h('dl.facts', items.map(([label, value, note]) => h('div', h('dt', label), h('dd', value), note && h('dd', note))));

// A column is 'Title', or 'Title.class' for its cells.
export function table(label, columns, rows) {
  const cell = (tag, i, content) => h([tag, ...columns[i].split('.').slice(1)].join('.'), {'data-label': columns[i].split('.')[0]}, content);
  return h('.scroll', {tabindex: 0, role: 'group', 'aria-label': label}, h('table',
    h('thead', h('tr', columns.map((column, i) => cell('th', i, column.split('.')[0])))),
    h('tbody', rows.map((row) => h('tr', row.map((content, i) => cell('td', i, content)))))));
}

// Buttons of which one is pressed. `options` maps labels to values.
export function choice(label, options, chosen, onChoose) {
  const group = h('.segments', {role: 'group', 'aria-label': label}, Object.entries(options).map(([text, value]) =>
    h('button', {type: 'button', 'aria-pressed': String(value === chosen), onclick: (event) => {
      onChoose(value);
      for (const button of group.children) button.setAttribute('aria-pressed', String(button === event.target));
    }}, text)));
  return group;
}

// Shows in `element` what `load` returns, or why it failed. Of overlapping calls the last one wins.
export async function show(element, load) {
  const placeholder = loading();
  fill(element, placeholder);
  let content;
  try {
    content = await load();
  } catch (error) {
    if (error.name === 'AbortError') return;
    content = failure(error);
  }
  if (placeholder.parentNode === element) fill(element, content);
}

// A disclosure that loads its content when it is first opened.
export function lazy(summary, load, open = false) {
  const body = h('.stack.tight');
  return h('details', {open, ontoggle: () => body.firstChild || show(body, load)}, h('summary', summary), body);
}
