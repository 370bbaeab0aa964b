// Charts, drawn by dygraphs. It is only ever given numbers: its labels are HTML.
import {DAY, isoTime} from './format.js';

// The other plugins set inline styles, which the content security policy forbids.
Dygraph.PLUGINS = [Dygraph.Plugins.Axes, Dygraph.Plugins.Grid];

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];
export const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

function timeLabel(date) {
  if (date % DAY === 0) return `${MONTHS[date.getUTCMonth()]} ${date.getUTCDate()}`;
  return isoTime(date).slice(11, date.getUTCSeconds() ? 19 : 16);
}

// `element` must be in the document. Rows are [Date, number...]. The chart ends with `signal`.
export function chart(element, rows, signal, {yLabel, yAxis = {}, ...options}) {
  const axis = {axisLineColor: colour('line'), gridLineColor: colour('line'), gridLineWidth: 1};
  const graph = new Dygraph(element, rows, {
    labels: rows[0].map((_, i) => `s${i}`),
    labelsUTC: true,
    includeZero: true,
    interactionModel: {},
    highlightCircleSize: 0,
    axes: {
      x: {...axis, drawGrid: false, pixelsPerLabel: 72, axisLabelFormatter: timeLabel},
      y: {...axis, axisLineColor: 'transparent', pixelsPerLabel: 32, axisLabelWidth: parseInt(colour('axis')) - 6, axisLabelFormatter: yLabel, ...yAxis},
    },
    ...options,
  });
  signal.addEventListener('abort', () => graph.destroy());
  return graph;
}

// Draws each point as a bar that reaches to the next one.
export function barPlotter({points, drawingContext: context, dygraph, color}) {
  const bottom = dygraph.toDomYCoord(0);
  const step = points.length > 1 ? points[1].canvasx - points[0].canvasx : 4;
  context.fillStyle = color;
  for (const point of points.filter((one) => one.yval > 0)) {
    const height = Math.max(1.5, bottom - point.canvasy);
    context.fillRect(point.canvasx, bottom - height, Math.max(2, step - 1), height);
  }
}
