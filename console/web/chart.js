// Line charts. The SVG is stretched to fit, and the labels are HTML, so text has the same size at any width.
import { card } from "./components.js";
import { h, patch } from "./dom.js";
import { clock, roundUp } from "./format.js";

/** @template P @typedef {{name: string, tone: string, value: (point: P) => number | null}} Series */
/**
 * @template [P=Point]
 * @typedef {object} Period Times are Unix milliseconds.
 * @property {P[]} points
 * @property {number} step_seconds
 * @property {number} from
 * @property {number} to
 * @property {(at: number) => string} [label]
 * @property {{at: number, name: string}[]} [marks] drawn as vertical lines
 * @property {boolean} [logarithmic] so that one large value does not flatten the others
 * @property {(at: number) => string} [zoom] the address that a click opens
 */

/** The values of the axis from top to bottom, and a value's height from 0 to 1. @param {number[]} values @param {boolean} [logarithmic] */
function scale(values, logarithmic) {
  const peak = Math.max(1, ...values);
  if (!logarithmic) {
    const top = 2 * roundUp(Math.max(peak / 2, 1));
    return { ticks: [top, top / 2, 0], height: (/** @type {number} */ value) => value / top };
  }
  const power = (/** @type {number} */ value) => Math.log10(Math.max(value, 1));
  const low = Math.floor(power(Math.min(peak, ...values)));
  const half = Math.max(1, Math.ceil((power(peak) - low) / 2));
  return { ticks: [2, 1, 0].map((n) => 10 ** (low + n * half)), height: (/** @type {number} */ value) => (power(value) - low) / (2 * half) };
}

/**
 * Splits a series where samples are missing, so that an outage shows as a gap.
 * @template {{at: string}} P @param {Period<P>} period @param {Series<P>} series
 */
function segments(period, series) {
  /** @type {[time: number, value: number][][]} */
  const result = [];
  let previous = -Infinity;
  for (const point of period.points) {
    const [at, value] = [Date.parse(point.at), series.value(point)];
    if (value === null) continue;
    if (at - previous > 2500 * period.step_seconds) result.push([]);
    result.at(-1)?.push([at, value]);
    previous = at;
  }
  return result;
}

/** @template {{at: string}} P @param {string} title @param {Period<P>} period @param {(value: number) => string} format @param {Series<P>[]} series */
export function chart(title, period, format, series) {
  const { points, from, to, label = clock, marks = [], zoom } = period;
  const values = series.flatMap(({ value }) => points.flatMap((point) => value(point) ?? []));
  const peak = Math.max(0, ...values);
  const { ticks, height } = scale(values, period.logarithmic);
  const x = (/** @type {number} */ at) => Math.max(0, (100 * (at - from)) / (to - from));

  const paths = series.map((one) =>
    segments(period, one).map((segment) => {
      const line = `M${segment.map(([at, value]) => [x(at), 100 - 100 * height(value)]).join("L")}h0`;
      const area = `${line}V100H${x(segment[0][0])}Z`;
      return [
        h("path.area", { class: one.tone, d: area }),
        h("path.line", { class: `${one.tone} ${segment.length > 1 ? "" : "dot"}`, d: line }),
      ];
    }),
  );

  const readout = (/** @type {P | undefined} */ point) =>
    series.map(({ name, tone, value }) => {
      const number = point && value(point);
      return h("span", { class: tone }, h("i.swatch"), name, h("b", {}, number == null ? "–" : format(number)));
    });

  /** @param {PointerEvent} event */
  function hover(event) {
    const layer = /** @type {HTMLElement} */ (event.currentTarget).children[1];
    if (event.type === "pointerleave" || !points.length) return patch(layer, null);
    const box = layer.getBoundingClientRect();
    const distance = (/** @type {P} */ point) =>
      Math.abs(x(Date.parse(point.at)) - (100 * (event.clientX - box.x)) / box.width);
    const point = points.reduce((a, b) => (distance(a) < distance(b) ? a : b));
    const at = Date.parse(point.at);
    const marked = marks.filter((mark) => mark.at >= at && mark.at < at + 1000 * period.step_seconds).map(({ name }) => h("span", {}, name));
    patch(
      layer,
      h(
        "div.cursor",
        { style: `left:${x(at)}%` },
        h("div.legend.tooltip", { class: x(at) > 50 && "left" }, label(at), readout(point), marked),
      ),
    );
  }

  /** @param {MouseEvent} event */
  function onclick(event) {
    const box = /** @type {HTMLElement} */ (event.currentTarget).getBoundingClientRect();
    if (zoom) location.hash = zoom(from + ((to - from) * (event.clientX - box.x)) / box.width);
  }

  const lines = marks.map(({ at }) => h("path.deploy", { d: `M${x(at)} 0V100` }));
  const plot = h(
    "div.plot",
    { class: zoom && "zooms", onclick, onpointermove: hover, onpointerleave: hover },
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, paths, lines),
    h("div", { "data-keep": true }),
    !values.length && h("p", {}, "No data in this period"),
  );
  const figure = h(
    "div.chart",
    { role: "img", "aria-label": values.length ? `${title}, peak ${format(peak)}` : `${title}, no data` },
    h(
      "div.y-axis",
      {},
      ticks.map((value) => h("span", {}, format(value))),
    ),
    plot,
    h(
      "div.x-axis",
      {},
      [from, (from + to) / 2, to].map((at) => h("span", {}, label(at))),
    ),
  );
  return card(title, figure, h("div.legend", {}, readout(points.findLast((point) => series[0].value(point) !== null))));
}
