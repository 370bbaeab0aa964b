// Finds an object by its name, and leads to its history.
import {badge, field, fill, h, headline, link, show, submitTo, table, warnings} from './dom.js';
import {parseTime, timeText} from './format.js';
import {keepAnswer} from './live.js';
import {timelineOptions, timelinePicker} from './timeline-picker.js';

function drawSearch({cluster, api, parameters: {text = '', since = '', timeline}}, root, timelines) {
  const name = field('Name', {name: 'text', type: 'search', value: text, required: true, placeholder: 'web, or: deployment web shop'});
  name.classList.add('broad');
  const list = h('section.card.stack', {'aria-label': 'Matches'});
  fill(root, headline(null, `Search in ${cluster}`, 'Objects and keys in the backups, also those that were deleted.'),
    h('form.card', {onsubmit: submitTo(cluster, 'search')}, h('.row.fields', name, field('Deleted since', {name: 'since', value: since, placeholder: '24h'}),
      timelinePicker(timelineOptions(timelines), timeline, 'All'), h('button.primary', 'Search'))), list);
  if (!text) {
    name.lastChild.focus();
    return;
  }
  show(list, async () => {
    const {result: {matches, more}, warnings: texts, notes} = await api('search', {text, since, timeline});
    return [
      warnings(texts),
      matches.length === 0 ? h('p', 'Nothing has this name. For something that was deleted long ago, search from an earlier time.')
        : table('Matches', ['Name.wide', 'State', 'Last change'], matches.map((match) => [
          match.key ? h('a', {href: link(cluster, 'object', {key: match.key, timeline: match.earlier_timeline ?? timeline})}, match.name) : match.name,
          match.earlier_timeline ? badge('warn', 'Only in an earlier timeline') : match.exists ? badge('plain', 'Exists') : badge('bad', 'Deleted'),
          match.time ? timeText(parseTime(match.time)) : h('span.muted', 'earlier')])),
      h('.stack.tight.small.muted', more && h('p', `These are the best ${matches.length}. Add a kind or a namespace to narrow them.`), [...new Set(notes)].map((note) => h('p', `Note: ${note}.`))),
    ];
  });
}

export const searchPage = (page) => keepAnswer(page, (root, timelines) => drawSearch(page, root, timelines));
