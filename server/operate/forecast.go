package operate

import (
	"context"
	"math/bits"
	"slices"

	"github.com/stint-dev/stint/server/resp"
)

// samples is how many amounts a forecast asks for. Each is two points where the limit comes back in steps.
const samples = 12

// question is what a forecast is made for.
type question struct {
	key   string // bytes
	spec  spec   // that holds for the key
	admit int64  // less than the spec's limit under SCALE
	scale int64  // percent; 0: none
	held  fields // the reply of INSPECT, empty if the key holds nothing

	renewed int64 // admit in the next period, when only kept grants are left
	askedMs int64 // the server's time after the last reply that the forecast has used

	recounted bool // the usage in held was worked out from a reply of LIMIT
}

// forecast says how what is left comes back if nobody asks, by the limit alone.
//
// It knows no algorithm: a PEEK of n units replies how long it is until n units are there, and that is a point. Only
// leases and windows of the calendar have no PEEK of their own; of those INSPECT tells all.
func (q *question) forecast(ctx context.Context, s Server) ([]Point, error) {
	if len(q.held) == 0 {
		return []Point{{Left: q.admit, Label: "now"}}, nil
	}
	if q.spec.peek(q.key, 0) == nil {
		return q.steps(), nil
	}
	// Against the full limit, because SCALE leaves the count as it is.
	hidden, slowed := q.spec.limit()-q.admit, q.spec.slowed(q.scale)
	now, err := ask(ctx, s, slowed.peek(q.key, 0))
	if err != nil {
		return nil, err
	}
	if now[0].Kind == '-' { // the key holds state of another algorithm, which the next request converts
		return []Point{{Left: q.admit, Label: "now"}}, nil
	}
	left := max(integer(at(now[0], 2))-hidden, 0)
	points := []Point{{Left: left, Label: "now"}}
	var amounts []int64
	for i := int64(0); i < samples && left < q.admit; i++ {
		// From the next unit to all of them. The distance is below 2^53.
		n := left + 1 + (q.admit-left-1)/(samples-1)*i + (q.admit-left-1)%(samples-1)*i/(samples-1)
		if len(amounts) == 0 || n > amounts[len(amounts)-1] {
			amounts = append(amounts, n)
		}
	}
	if len(amounts) == 0 {
		return points, nil
	}
	amounts = append(amounts, q.plateaus(left)...)
	slices.Sort(amounts)
	amounts = slices.Compact(amounts)
	commands := make([][]string, len(amounts))
	for i, n := range amounts {
		commands[i] = slowed.peek(q.key, n+hidden)
	}
	waits, err := run(ctx, s, append(commands, []string{"TIME"})...)
	if err != nil {
		return nil, err
	}
	q.askedMs = moment(waits[len(amounts)])
	for i, n := range amounts {
		points = q.reach(points, wait(waits[i]), n)
	}
	return points, nil
}

// converting is the forecast for a key whose stored algorithm, scaled rate or tier is not yet the one that applies.
// Only LIMIT converts those as the next request will, so the points come from its reply. It is nil for other keys.
func (q *question) converting(stored string, decision resp.Reply, tiered bool) []Point {
	otherRate := q.held.text("rate") != q.spec.slowed(q.scale).second
	otherTier := tiered && (otherRate || q.held.number("limit") != q.spec.limit())
	otherBucket := q.spec.bucket() && (otherTier || (q.scale > 0 && otherRate))
	if reason := at(decision, 5).Text; len(q.held) == 0 || (stored == q.spec.algorithm && !otherBucket) || (reason != "ok" && reason != "quota" && reason != "reduced") {
		return nil
	}
	points := []Point{{Left: max(integer(at(decision, 2)), 0), Label: "now"}}
	if q.spec.lifetime() || q.admit == 0 {
		return points
	}
	if points[0].Left == 0 {
		points = q.reach(points, wait(decision), 1)
	}
	if last := points[len(points)-1]; last.Left < q.admit {
		points = q.reach(points, max(integer(at(decision, 4)), last.InMs), q.admit)
	}
	return points
}

// plateaus are the amounts above left at which the refill can stall until a loan expires, and those just above them.
// Without them, the line would promise tokens that are on loan.
func (q *question) plateaus(left int64) (amounts []int64) {
	most, holders := q.admit-q.held.number("lent"), q.held["holders"].Items
	for _, h := range holders[:min(len(holders), samples)] {
		if most > left && most < q.admit {
			amounts = append(amounts, most, most+1)
		}
		most += integer(at(h, 1))
	}
	return amounts
}

// wait is how long a decision says to wait, ms.
func wait(r resp.Reply) int64 { return integer(at(r, 3)) }

// inSteps says whether units come back all at once, not little by little.
func (q *question) inSteps() bool { return !q.spec.bucket() && q.spec.algorithm != "sliding-window" }

// reach adds that in so many ms left units are there.
func (q *question) reach(points []Point, in, left int64) []Point {
	last := &points[len(points)-1]
	if last.InMs == in && len(points) > 1 {
		last.Left = left
		return points
	}
	if q.inSteps() {
		points = append(points, Point{InMs: in, Left: last.Left})
	}
	return append(points, Point{InMs: in, Left: left})
}

// steps is the forecast of what INSPECT tells all about: leases, and a window that begins anew.
func (q *question) steps() []Point {
	free := q.admit - q.charged()
	points := []Point{{Left: max(free, 0), Label: "now"}}
	holders := q.held["holders"].Items
	for i, h := range holders {
		free += integer(at(h, 1))
		// Of many holders some are left out, never the last.
		if (len(holders)-1-i)%(len(holders)/samples+1) == 0 {
			points = q.reach(points, integer(at(h, 2)), max(free, 0))
		}
	}
	if left := points[len(points)-1].Left; left < q.admit && left != q.renewed && !q.spec.lifetime() {
		points = q.reach(points, q.held.number("reset_ms"), q.renewed)
	}
	return points
}

// leftAt is what a forecast says is left in so many ms.
func (q *question) leftAt(points []Point, in int64) int64 {
	i := slices.IndexFunc(points, func(p Point) bool { return p.InMs > in })
	switch {
	case i < 0:
		return points[len(points)-1].Left
	case q.inSteps():
		return points[i-1].Left
	}
	a, b := points[i-1], points[i]
	hi, lo := bits.Mul64(uint64(b.Left-a.Left), uint64(in-a.InMs))
	more, _ := bits.Div64(hi, lo, uint64(b.InMs-a.InMs))
	return a.Left + int64(more)
}

// until cuts a forecast off where an exception ends: then another limit holds.
func (q *question) until(points []Point, ends int64) []Point {
	left := q.leftAt(points, ends)
	i := slices.IndexFunc(points, func(p Point) bool { return p.InMs >= ends })
	return append(points[:i], Point{InMs: ends, Left: left, Label: "override ends"})
}

// replace changes the beginning of a forecast: until in ms have passed, left units pass whatever the limit says.
func (q *question) replace(points []Point, in, left int64, label string) []Point {
	out := []Point{{Left: left, Label: "now"}, {InMs: in, Left: left}, {InMs: in, Left: q.leftAt(points, in), Label: label}}
	for _, p := range points {
		if p.InMs > in {
			out = append(out, p)
		}
	}
	return out
}
