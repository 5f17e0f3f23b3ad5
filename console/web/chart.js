// Step charts: each value covers an interval. The SVG is stretched to fit, and the labels are HTML, so text has the same size at any width.
import { countScale, durationScale, timeTicks } from "./axes.js";
import { card } from "./components.js";
import { h, patch } from "./dom.js";
import { compact, duration, interval } from "./format.js";

/**
 * The legend shows `now` if it is given, and otherwise the value of the last interval.
 * @template P @typedef {{name: string, tone: string, value: (point: P) => number | null, now?: number}} Series
 */
/**
 * @template [P=Point]
 * @typedef {object} Period Times are Unix milliseconds.
 * @property {P[]} points
 * @property {number} step_seconds
 * @property {number} from
 * @property {number} to
 * @property {{at: number, name: string}[]} [marks] drawn as vertical lines
 * @property {(at: number) => string} [zoom] the address that a click opens
 */

const UNITS = { count: { format: compact, scale: countScale }, duration: { format: duration, scale: durationScale } };

/**
 * Splits a series where intervals are missing, so that an outage shows as a gap.
 * @template {{at: string}} P @param {Period<P>} period @param {Series<P>} series
 */
function segments(period, series) {
  /** @type {[time: number, value: number][][]} */
  const result = [];
  let end = -Infinity;
  for (const point of period.points) {
    const [at, value] = [Date.parse(point.at), series.value(point)];
    if (value === null) continue;
    if (at > end) result.push([]);
    end = at + 1000 * period.step_seconds;
    result.at(-1)?.push([at, value], [end, value]);
  }
  return result;
}

/** @template {{at: string}} P @param {string} title @param {Period<P>} period @param {keyof typeof UNITS} unit @param {Series<P>[]} series */
export function chart(title, period, unit, series) {
  const { points, from, to, marks = [], zoom } = period;
  const step = 1000 * period.step_seconds;
  const values = series.flatMap(({ value }) => points.flatMap((point) => value(point) ?? []));
  const { format, scale } = UNITS[unit];
  const { ticks, height, logarithmic } = scale(values);
  const x = (/** @type {number} */ at) => Math.min(100, Math.max(0, (100 * (at - from)) / (to - from)));
  const y = (/** @type {number} */ value) => 100 - 100 * height(value);

  const paths = series.map((one) =>
    segments(period, one).map((segment) => {
      const line = `M${segment.map(([at, value]) => [x(at), y(value)]).join("L")}`;
      return [h("path.area", { class: one.tone, d: `${line}V100H${x(segment[0][0])}Z` }), h("path.line", { class: one.tone, d: line })];
    }),
  );

  const readout = (/** @type {P | undefined} */ point, isLatest = false) =>
    series.map(({ name, tone, value, now }) => {
      const number = isLatest && now !== undefined ? now : point && value(point);
      return h("span", { class: tone }, h("i.swatch"), name, h("b", {}, number == null ? "–" : format(number)));
    });

  /** @param {PointerEvent} event */
  function hover(event) {
    const layer = /** @type {HTMLElement} */ (event.currentTarget).children[1];
    if (event.type === "pointerleave" || !points.length) return patch(layer, null);
    const box = layer.getBoundingClientRect();
    const middle = (/** @type {P} */ point) => x(Date.parse(point.at) + step / 2);
    const distance = (/** @type {P} */ point) => Math.abs(middle(point) - (100 * (event.clientX - box.x)) / box.width);
    const point = points.reduce((a, b) => (distance(a) < distance(b) ? a : b));
    const at = Date.parse(point.at);
    const marked = marks.filter((mark) => mark.at >= at && mark.at < at + step).map(({ name }) => h("span", {}, name));
    const tooltip = h("div.legend.tooltip", { class: middle(point) > 50 && "left" }, h("span", {}, interval(at, step).join(" to ")), readout(point), marked);
    patch(layer, h("div.cursor", { style: `left:${middle(point)}%` }, tooltip));
  }

  /** @param {MouseEvent} event */
  function onclick(event) {
    const box = /** @type {HTMLElement} */ (event.currentTarget).getBoundingClientRect();
    if (zoom) location.hash = zoom(from + ((to - from) * (event.clientX - box.x)) / box.width);
  }

  const times = timeTicks(from, to);
  const grid = [...ticks.map((value) => `M0 ${y(value)}H100`), ...times.map(({ at }) => `M${x(at)} 100v3`)];
  const deploys = marks.map(({ at }) => h("path.deploy", { d: `M${x(at)} 0V100` }));
  const plot = h(
    "div.plot",
    { class: zoom && "zooms", onclick, onpointermove: hover, onpointerleave: hover },
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, h("path.grid", { d: grid.join("") }), paths, deploys),
    h("div", { "data-keep": true }),
    !values.length && h("p", {}, "No data in this period"),
  );
  const figure = h(
    "div.chart",
    { role: "img", "aria-label": values.length ? `${title}, peak ${format(Math.max(...values))}` : `${title}, no data` },
    h("div.y-axis", {}, ticks.map((value) => h("span", { style: `top:${y(value)}%` }, format(value)))),
    plot,
    h("div.x-axis", {}, times.map(({ at, label }) => h("span", { style: `left:${x(at)}%` }, label))),
    logarithmic && values.length > 0 && h("span.scale", {}, "log scale"),
  );
  return card(title, figure, h("div.legend", {}, readout(points.findLast((point) => series[0].value(point) !== null), true)));
}
