// The choice of a timeline, for the pages whose resources take one.
import {h} from './dom.js';
import {parseTime, timeText} from './format.js';

function label({living, windows}) {
  const day = (text) => timeText(parseTime(text)).slice(0, 16);
  if (windows.length === 0) return 'Nothing to restore';
  return living ? `Current, since ${day(windows[0].from)}` : `${day(windows[0].from)} to ${day(windows.at(-1).to)}`;
}

// [name, label] for each of the resource `windows`, newest first. Messages know a timeline by its name.
export const timelineOptions = (timelines) => timelines.map((one) => [one.timeline, `${label(one)} (${one.timeline})`]).reverse();

// A field `timeline` of a form.
export function timelineField(options, chosen, automatic) {
  const option = (value, text) => h('option', {value, title: value, selected: value === (chosen ?? '')}, text);
  return h('label.field.broad', 'Timeline',
    h('select', {name: 'timeline'}, option('', automatic), options.map((one) => option(...one))));
}

// The same, but nothing if there is no choice.
export const timelinePicker = (options, ...rest) => options.length > 1 && timelineField(options, ...rest);
