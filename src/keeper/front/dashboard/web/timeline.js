// The zoomable timeline: what can be restored, with changes and deletions per minute below it.
import {barPlotter, chart, colour} from './charts.js';
import {choice, fill, h, swatch} from './dom.js';
import {DAY, HOUR, MINUTE, countText, isoTime, parseTime, plural, timeText} from './format.js';

const BAR_PIXELS = 5;
const DRAG_PIXELS = 5;
const MARGIN = 0.02;
const compact = new Intl.NumberFormat('en-US', {notation: 'compact'});

// For each bar its busiest minute, so that a spike keeps its height at every zoom level.
function peaks(minutes, column, [from, to], barsMax) {
  const width = Math.ceil((to - from) / barsMax / MINUTE) * MINUTE;
  const first = Math.floor(from / width) * width;
  const bars = Array.from({length: Math.ceil((to - first) / width) + 1}, (_, i) => ({start: first + i * width, peak: 0}));
  for (const minute of minutes) {
    const bar = bars[Math.floor((minute[0] * 1000 - first) / width)];
    if (bar && minute[column] > bar.peak) Object.assign(bar, {peak: minute[column], at: minute[0] * 1000});
  }
  return {bars, at: (time) => bars[Math.floor((time - first) / width)]};
}

// A round number of at least `peak`, whose half is whole.
function roundScale(peak) {
  const unit = 10 ** Math.floor(Math.log10(Math.max(peak, 1)));
  return [2, 4, 6, 8, 10].find((factor) => factor * unit >= peak) * unit;
}

function laneMarks(data, [from, to], picked) {
  const percent = (time) => (100 * (time - from)) / (to - from);
  const mark = (classes, time, title) => time >= from && time <= to && h(classes, {title, style: {left: `${percent(time)}%`}});
  const band = (state, span, title) => {
    const [begin, end] = [Math.max(from, parseTime(span.from)), Math.min(to, parseTime(span.to))];
    return begin <= end && h(`.band.${state}`, {title, 'data-from': begin, 'data-to': end, style: {left: `${percent(begin)}%`, width: `${percent(end) - percent(begin)}%`}});
  };
  return [
    band('none', {from: new Date(from).toISOString(), to: data.now}, 'No backups'),
    data.timelines.map((timeline, i) => [
      timeline.windows.map((window) => band('continuous', window, `Restorable: revisions ${window.first_revision}–${window.last_revision}`)),
      timeline.holes.map((gap) => band('gap', gap, `Gap: ${gap.why}`)),
      i > 0 && timeline.windows.length > 0 && mark('.break', parseTime(timeline.windows[0].from), `Timeline ${timeline.timeline} begins`),
    ]),
    data.snapshots.map((one) => mark(one.suspect ? '.tick.doubtful' : '.tick', parseTime(one.time), `${one.suspect ? 'Suspect snapshot' : 'Snapshot'} at revision ${one.revision}`)),
    data.drills.map((drill) => mark(drill.result === 'passed' ? '.drill' : '.drill.failed', parseTime(drill.began), `Drill ${drill.result}`)),
    mark('.picked', picked, 'Chosen time'),
  ];
}

function legend(data) {
  return [swatch('continuous', 'Restorable'), swatch('gap', 'Gap'), swatch('tick', 'Snapshot'), swatch('drill', 'Drill'),
    data.snapshots.some((one) => one.suspect) && swatch('tick.doubtful', 'Suspect snapshot'),
    data.drills.some((drill) => drill.result !== 'passed') && swatch('drill.failed', 'Failed drill'),
    data.timelines.length > 1 && swatch('break', 'New timeline')];
}

export class Timeline {
  // `element` must be in the document. `onPick` gets the time that was clicked, as text.
  constructor(element, data, signal, onPick) {
    Object.assign(this, {data, signal, onPick, minutes: [], picked: NaN});
    this.now = parseTime(data.now);
    const starts = data.timelines.flatMap((timeline) => timeline.windows.map((window) => parseTime(window.from)));
    this.oldest = Math.min(this.now - 10 * MINUTE, ...starts.filter((time) => time > 0));

    const spans = {'1 h': HOUR, '6 h': 6 * HOUR, '24 h': DAY, '7 d': 7 * DAY, All: Infinity};
    const initial = this.now - this.oldest < 7 * DAY ? spans.All : 7 * DAY;
    this.presets = choice('Time range', spans, initial, (span) => this.setView(...this.last(span)));
    const step = (text, label, shift, scale) => h('button', {type: 'button', 'aria-label': label, title: label, onclick: () => this.move(shift, scale)}, text);
    let pressedX;
    this.lane = h('.lane', {role: 'img', 'aria-label': 'Restorable times; the table below lists them',
      onmousedown: (event) => (pressedX = event.clientX), onclick: (event) => this.release(pressedX ?? event.clientX, event)});
    this.series = [
      {column: 1, noun: 'change', colour: 'bars', element: h('.chart.short', {role: 'img'})},
      {column: 2, noun: 'deletion', colour: 'bad-fill', element: h('.chart.short', {role: 'img'})},
    ];
    this.legend = h('.legend');
    this.readout = h('p.readout.small.muted');
    fill(element,
      h('.row.spread', h('h2', 'What can be restored'), h('.row', this.presets,
        h('.segments', step('‹', 'Earlier', -0.5, 1), step('−', 'Zoom out', 0, 2), step('+', 'Zoom in', 0, 0.5), step('›', 'Later', 0.5, 1)))),
      h('.stack.tight', this.legend, this.lane, h('h3', 'Archived changes per minute'), this.series[0].element,
        h('h3', 'Archived deletions per minute, without pods, events and leases'), this.series[1].element, this.readout));
    this.view = this.last(initial);
    this.draw();
  }

  // With a margin, so that what has just happened is not cut off at the edge.
  last(wanted) {
    const span = wanted === Infinity ? this.now - this.oldest : wanted;
    return [this.now - span, this.now + span * MARGIN];
  }

  // A view that reaches the present goes on doing so, and one of everything keeps its beginning.
  setData(data) {
    const passed = parseTime(data.now) - this.now;
    const [from, to] = this.view;
    if (to >= this.now) this.view = [from === this.oldest ? from : from + passed, to + passed];
    Object.assign(this, {data, now: this.now + passed});
    this.draw();
  }

  // A press on the lane at `pressedX` has ended.
  release(pressedX, {clientX, target}) {
    const box = this.lane.getBoundingClientRect();
    const [pressed, time] = [pressedX, clientX].map((x) => this.view[0] + ((x - box.left) / box.width) * (this.view[1] - this.view[0]));
    if (Math.abs(clientX - pressedX) > DRAG_PIXELS) return this.setView(Math.min(pressed, time), Math.max(pressed, time));
    // A short band is drawn wider than it is.
    const [from, to] = [Number(target.dataset.from), Number(target.dataset.to)];
    this.onPick(time < from || time > to ? new Date((from + to) / 2).toISOString() : isoTime(time));
  }

  setMinutes(minutes) {
    this.minutes = minutes;
    this.draw();
  }

  setPicked(time) {
    this.picked = time;
    this.draw();
  }

  setView(from, to) {
    const span = Math.min(Math.max(to - from, 10 * MINUTE), Math.max(this.now - this.oldest, 7 * DAY) * (1 + MARGIN));
    const end = Math.min(Math.max((from + to + span) / 2, this.oldest), this.now + span * MARGIN);
    this.view = [end - span, end];
    for (const button of this.presets.children) button.setAttribute('aria-pressed', 'false');
    this.draw();
  }

  // Zooms around the chosen time if it is in view.
  move(shift, scale) {
    const [from, to] = this.view;
    const centre = scale < 1 && this.picked > from && this.picked < to ? this.picked : (from + to) / 2 + shift * (to - from);
    this.setView(centre - ((to - from) * scale) / 2, centre + ((to - from) * scale) / 2);
  }

  draw() {
    fill(this.legend, legend(this.data));
    fill(this.lane, laneMarks(this.data, this.view, this.picked));
    this.describe();
    for (const series of this.series) {
      series.peaks = peaks(this.minutes, series.column, this.view, Math.max(20, this.lane.clientWidth / BAR_PIXELS));
      const top = series.peaks.bars.reduce((best, bar) => (bar.peak > best.peak ? bar : best));
      series.element.setAttribute('aria-label', top.peak ? `At most ${plural(top.peak, series.noun)} a minute, at ${timeText(top.at)}` : `No archived ${series.noun}s`);
      const rows = series.peaks.bars.map((bar) => [new Date(bar.start), bar.peak]);
      series.scale = roundScale(top.peak);
      const range = {dateWindow: this.view, valueRange: [0, series.scale * 1.12]};
      if (series.graph) series.graph.updateOptions({file: rows, ...range});
      else series.graph = this.createGraph(series, rows, range);
    }
  }

  createGraph(series, rows, range) {
    const {mousedown, willDestroyContextMyself} = Dygraph.defaultInteractionModel;  // a finger scrolls the page
    const timeOf = (event) => series.graph.toDataXCoord(series.graph.eventToDomCoords(event)[0]);
    return chart(series.element, rows, this.signal, {
      ...range,
      yAxis: {ticker: () => [0, series.scale / 2, series.scale].map((v) => ({v, label: compact.format(v)}))},
      colors: [colour(series.colour)],
      plotter: barPlotter,
      interactionModel: {mousedown, willDestroyContextMyself},
      zoomCallback: (from, to) => this.setView(from, to),
      // A click on deletions chooses the start of their minute.
      clickCallback: (event) => this.onPick(isoTime((series.column === 2 && series.peaks.at(timeOf(event))?.at) || timeOf(event))),
      highlightCallback: (event) => this.describe(series, series.peaks.at(timeOf(event))),
      unhighlightCallback: () => this.describe(),
      underlayCallback: (context, area, graph) => {
        // What happened in a gap is unknown, not zero.
        context.fillStyle = colour('warn-fill');
        context.globalAlpha = 0.3;
        for (const gap of this.data.timelines.flatMap((timeline) => timeline.holes)) {
          const [left, right] = [gap.from, gap.to].map((time) => Math.min(area.x + area.w, Math.max(area.x, graph.toDomXCoord(parseTime(time)))));
          context.fillRect(left, area.y, right - left, area.h);
        }
        context.globalAlpha = 1;
        context.fillStyle = colour('accent');
        context.fillRect(graph.toDomXCoord(this.picked) - 1, area.y, 2, area.h);
      },
    });
  }

  describe(series, bar) {
    fill(this.readout, bar?.peak ? `${timeText(bar.at).slice(0, 16)}: ${countText(bar.peak)} ${series.noun}${bar.peak === 1 ? '' : 's'}`
      : `${timeText(this.view[0]).slice(0, 16)} to ${timeText(Math.min(this.view[1], this.now)).slice(0, 16)}. Drag to zoom; click to choose a time.`);
  }
}
