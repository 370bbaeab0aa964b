// The choice of a timeline, for the pages whose resources take one.
import {h} from './dom.js';
import {parseTime, timeText} from './format.js';

function label({timeline, living, windows}) {
  const day = (text) => timeText(parseTime(text)).slice(0, 16);
  if (windows.length === 0) return `${timeline}: nothing to restore`;
  return living ? `Current, since ${day(windows[0].from)}` : `${day(windows[0].from)} to ${day(windows.at(-1).to)}`;
}

// A field `timeline` of a form. `timelines` are those of the resource `windows`.
export function timelineField(timelines, chosen, automatic) {
  const option = (value, text) => h('option', {value, title: value, selected: value === (chosen ?? '')}, text);
  return h('label.field.broad', 'Timeline',
    h('select', {name: 'timeline'}, option('', automatic), [...timelines].reverse().map((one) => option(one.timeline, label(one)))));
}

// The same, but nothing if there is no choice.
export const timelinePicker = (timelines, ...rest) => timelines.length > 1 && timelineField(timelines, ...rest);
