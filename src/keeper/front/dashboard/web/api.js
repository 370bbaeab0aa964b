// The JSON API of docs/keeper/api.md.

// The token arrives once in the address, and leaves it at once. Unlike a cookie, local storage is
// not shared with other ports of this host.
const given = new URLSearchParams(location.search).get('token');
if (given !== null) {
  localStorage.setItem('token', given.trim());
  history.replaceState(null, '', location.pathname + location.hash);
}

// The keeper words its messages for the command line. Quotations and whole commands stay as they are.
const FIELDS = {'--since': '“From”', '--until': '“To”', '--at': 'revision', '--timeline': 'timeline', 'add --timeline': 'choose timeline'};
const inPageWords = (text) => text.replace(/`[^`]*`|"[^"]*"|engram-keeper .*|(?:add )?--timeline\b|--(?:since|until|at)\b/g, (found) => FIELDS[found] ?? found);

// Resolves to {result, warnings, notes}. Rejects with an Error whose message is for people.
export async function get(path, parameters, signal) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  let response, body;
  try {
    response = await fetch(`api/v1/${path}${query && '?' + query}`, {signal, headers: {Authorization: `Bearer ${localStorage.getItem('token')}`}});
    body = await response.json();
  } catch (error) {
    throw error.name === 'AbortError' ? error : new Error('the keeper does not respond');
  }
  if (response.status === 401) location.assign('?token=' + location.hash);
  // The plan of an undelete stands beside its command, whose flags it names.
  const worded = path.endsWith('/undelete') ? String : inPageWords;
  if (!response.ok) throw new Error(worded(body.error));
  return {result: body.result, warnings: body.warnings.map(worded), notes: body.notes.map(worded)};
}

// Resolves after `milliseconds`, unless the page is left first.
export const pause = (milliseconds, signal) => new Promise((resolve) => setTimeout(() => signal.aborted || resolve(), milliseconds));
