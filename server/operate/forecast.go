package operate

import (
	"context"
	"math/bits"
	"slices"

	"github.com/stint-dev/stint/server/resp"
)

// forecastSamples is how many amounts a forecast asks for. Each is two points where the limit comes back in steps.
const forecastSamples = 12

// forecaster is what a forecast is made for.
type forecaster struct {
	key         string    // bytes
	spec        limitSpec // that holds for the key
	scaledLimit int64     // less than the spec's limit under SCALE
	scale       int64     // percent; 0: none
	state       fields    // the reply of INSPECT, empty if the key holds nothing

	nextPeriodLimit int64 // admit in the next period, when only kept grants are left
	askedMs         int64 // the server's time after the last reply that the forecast has used

	recounted bool // the usage in held was worked out from a reply of LIMIT
}

// forecastRefill says how what is left comes back if nobody asks, by the limit alone.
//
// It knows no algorithm: a PEEK of n units replies how long it is until n units are there, and that is a point. Only
// leases and windows of the calendar have no PEEK of their own; of those INSPECT tells all.
func (q *forecaster) forecastRefill(ctx context.Context, s Server) ([]Point, error) {
	if len(q.state) == 0 {
		return []Point{{Left: q.scaledLimit, Label: "now"}}, nil
	}
	if q.spec.peekCommand(q.key, 0) == nil {
		return q.forecastFromInspect(), nil
	}
	// Against the full limit, because SCALE leaves the count as it is.
	hidden, slowed := q.spec.limit()-q.scaledLimit, q.spec.withScaledRate(q.scale)
	now, err := sendCommands(ctx, s, slowed.peekCommand(q.key, 0))
	if err != nil {
		return nil, err
	}
	if now[0].Kind == '-' { // the key holds state of another algorithm, which the next request converts
		return []Point{{Left: q.scaledLimit, Label: "now"}}, nil
	}
	left := max(replyInt(itemAt(now[0], 2))-hidden, 0)
	points := []Point{{Left: left, Label: "now"}}
	var amounts []int64
	for i := int64(0); i < forecastSamples && left < q.scaledLimit; i++ {
		// From the next unit to all of them. The distance is below 2^53.
		n := left + 1 + (q.scaledLimit-left-1)/(forecastSamples-1)*i + (q.scaledLimit-left-1)%(forecastSamples-1)*i/(forecastSamples-1)
		if len(amounts) == 0 || n > amounts[len(amounts)-1] {
			amounts = append(amounts, n)
		}
	}
	if len(amounts) == 0 {
		return points, nil
	}
	amounts = append(amounts, q.findLoanPlateaus(left)...)
	slices.Sort(amounts)
	amounts = slices.Compact(amounts)
	commands := make([][]string, len(amounts))
	for i, n := range amounts {
		commands[i] = slowed.peekCommand(q.key, n+hidden)
	}
	waits, err := runCommands(ctx, s, append(commands, []string{"TIME"})...)
	if err != nil {
		return nil, err
	}
	q.askedMs = parseTimeMs(waits[len(amounts)])
	for i, n := range amounts {
		points = q.appendPoint(points, retryAfterMs(waits[i]), n)
	}
	return points, nil
}

// forecastAfterConversion is the forecast for a key whose stored algorithm, scaled rate or tier is not yet the one that applies.
// Only LIMIT converts those as the next request will, so the points come from its reply. It is nil for other keys.
func (q *forecaster) forecastAfterConversion(stored string, decision resp.Reply, tiered bool) []Point {
	otherRate := q.state.text("rate") != q.spec.withScaledRate(q.scale).second
	otherTier := tiered && (otherRate || q.state.number("limit") != q.spec.limit())
	otherBucket := q.spec.isBucket() && (otherTier || (q.scale > 0 && otherRate))
	if reason := itemAt(decision, 5).Text; len(q.state) == 0 || (stored == q.spec.algorithm && !otherBucket) || (reason != "ok" && reason != "quota" && reason != "reduced") {
		return nil
	}
	points := []Point{{Left: max(replyInt(itemAt(decision, 2)), 0), Label: "now"}}
	if q.spec.isLifetime() || q.scaledLimit == 0 {
		return points
	}
	if points[0].Left == 0 {
		points = q.appendPoint(points, retryAfterMs(decision), 1)
	}
	if last := points[len(points)-1]; last.Left < q.scaledLimit {
		points = q.appendPoint(points, max(replyInt(itemAt(decision, 4)), last.InMs), q.scaledLimit)
	}
	return points
}

// findLoanPlateaus are the amounts above left at which the refill can stall until a loan expires, and those just above them.
// Without them, the line would promise tokens that are on loan.
func (q *forecaster) findLoanPlateaus(left int64) (amounts []int64) {
	ceiling, holders := q.scaledLimit-q.state.number("lent"), q.state["holders"].Items
	for _, h := range holders[:min(len(holders), forecastSamples)] {
		if ceiling > left && ceiling < q.scaledLimit {
			amounts = append(amounts, ceiling, ceiling+1)
		}
		ceiling += replyInt(itemAt(h, 1))
	}
	return amounts
}

// retryAfterMs is how long a decision says to wait, ms.
func retryAfterMs(r resp.Reply) int64 { return replyInt(itemAt(r, 3)) }

// refillsInSteps says whether units come back all at once, not little by little.
func (q *forecaster) refillsInSteps() bool {
	return !q.spec.isBucket() && q.spec.algorithm != "sliding-window"
}

// appendPoint adds that in so many ms left units are there.
func (q *forecaster) appendPoint(points []Point, inMs, left int64) []Point {
	last := &points[len(points)-1]
	if last.InMs == inMs && len(points) > 1 {
		last.Left = left
		return points
	}
	if q.refillsInSteps() {
		points = append(points, Point{InMs: inMs, Left: last.Left})
	}
	return append(points, Point{InMs: inMs, Left: left})
}

// forecastFromInspect is the forecast of what INSPECT tells all about: leases, and a window that begins anew.
func (q *forecaster) forecastFromInspect() []Point {
	free := q.scaledLimit - q.chargedUnits()
	points := []Point{{Left: max(free, 0), Label: "now"}}
	holders := q.state["holders"].Items
	for i, h := range holders {
		free += replyInt(itemAt(h, 1))
		// Of many holders some are left out, never the last.
		if (len(holders)-1-i)%(len(holders)/forecastSamples+1) == 0 {
			points = q.appendPoint(points, replyInt(itemAt(h, 2)), max(free, 0))
		}
	}
	if left := points[len(points)-1].Left; left < q.scaledLimit && left != q.nextPeriodLimit && !q.spec.isLifetime() {
		points = q.appendPoint(points, q.state.number("reset_ms"), q.nextPeriodLimit)
	}
	return points
}

// remainingAt is what a forecast says is left in so many ms.
func (q *forecaster) remainingAt(points []Point, inMs int64) int64 {
	i := slices.IndexFunc(points, func(p Point) bool { return p.InMs > inMs })
	switch {
	case i < 0:
		return points[len(points)-1].Left
	case q.refillsInSteps():
		return points[i-1].Left
	}
	a, b := points[i-1], points[i]
	hi, lo := bits.Mul64(uint64(b.Left-a.Left), uint64(inMs-a.InMs))
	more, _ := bits.Div64(hi, lo, uint64(b.InMs-a.InMs))
	return a.Left + int64(more)
}

// truncateForecast cuts a forecast off where an exception ends: then another limit holds.
func (q *forecaster) truncateForecast(points []Point, endMs int64) []Point {
	left := q.remainingAt(points, endMs)
	i := slices.IndexFunc(points, func(p Point) bool { return p.InMs >= endMs })
	return append(points[:i], Point{InMs: endMs, Left: left, Label: "override ends"})
}

// replaceForecastStart changes the beginning of a forecast: until in ms have passed, left units pass whatever the limit says.
func (q *forecaster) replaceForecastStart(points []Point, inMs, left int64, label string) []Point {
	out := []Point{{Left: left, Label: "now"}, {InMs: inMs, Left: left}, {InMs: inMs, Left: q.remainingAt(points, inMs), Label: label}}
	for _, p := range points {
		if p.InMs > inMs {
			out = append(out, p)
		}
	}
	return out
}
