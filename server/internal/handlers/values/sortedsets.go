package values

import (
	"math"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

var sortedSetRows = []commandRow{
	{"zadd", "0.2.0", -4, write, "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]", "Adds members to a sorted set, or changes their scores", zadd, first, writesValue},
	{"zincrby", "0.2.0", 4, write, "key increment member", "Adds to the score of a member and replies it", zincrby, first, readsAndWrites},
	{"zrem", "0.2.0", -3, free, "key member [member ...]", "Removes members of a sorted set and replies how many were there", newRemoveMembersHandler(data.SortedSet), first, writesValue},
	{"zcard", "0.2.0", 2, read, "key", "Counts the members of a sorted set", newLengthHandler(data.SortedSet), first, readsMetadata},
	{"zscore", "0.2.0", 3, read, "key member", "Replies the score of a member", zscore, first, readsValue},
	{"zmscore", "0.2.0", -3, read, "key member [member ...]", "Replies the scores of members", zmscore, first, readsValue},
	{"zrank", "0.2.0", 3, read, "key member", "Replies how many members have a lower score", func(c *command.Ctx) { zrank(c, false) }, first, readsValue},
	{"zrevrank", "0.2.0", 3, read, "key member", "Replies how many members have a higher score", func(c *command.Ctx) { zrank(c, true) }, first, readsValue},
	{"zcount", "0.2.0", 4, read, "key min max", "Counts the members with a score in a range", func(c *command.Ctx) { zcount(c, byScore) }, first, readsValue},
	{"zlexcount", "0.2.0", 4, read, "key min max", "Counts the members in a range of names, if all scores are equal", func(c *command.Ctx) { zcount(c, byLex) }, first, readsValue},
	{"zrange", "0.2.0", -4, command.ReadOnly | slow, "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "Replies members of a sorted set in order",
		func(c *command.Ctx) { zrange(c, zquery{generic: true}) }, first, readsValue},
	{"zrevrange", "0.2.0", -4, command.ReadOnly | slow, "key start stop [WITHSCORES]", "Replies members of a sorted set, the highest scores first",
		func(c *command.Ctx) { zrange(c, zquery{reverse: true}) }, first, readsValue},
	{"zrangebyscore", "0.2.0", -4, command.ReadOnly | slow, "key min max [WITHSCORES] [LIMIT offset count]", "Replies the members with a score in a range",
		func(c *command.Ctx) { zrange(c, zquery{by: byScore}) }, first, readsValue},
	{"zrevrangebyscore", "0.2.0", -4, command.ReadOnly | slow, "key max min [WITHSCORES] [LIMIT offset count]", "Replies the members with a score in a range, the highest first",
		func(c *command.Ctx) { zrange(c, zquery{by: byScore, reverse: true}) }, first, readsValue},
	{"zrangebylex", "0.2.0", -4, command.ReadOnly | slow, "key min max [LIMIT offset count]", "Replies the members in a range of names, if all scores are equal",
		func(c *command.Ctx) { zrange(c, zquery{by: byLex}) }, first, readsValue},
	{"zrevrangebylex", "0.2.0", -4, command.ReadOnly | slow, "key max min [LIMIT offset count]", "Replies the members in a range of names from the last to the first, if all scores are equal",
		func(c *command.Ctx) { zrange(c, zquery{by: byLex, reverse: true}) }, first, readsValue},
	{"zremrangebyrank", "0.2.0", 4, free, "key start stop", "Removes the members in a range of places and replies how many", func(c *command.Ctx) { zremrange(c, byRank) }, first, slowInRedis(writesValue)},
	{"zremrangebyscore", "0.2.0", 4, free, "key min max", "Removes the members with a score in a range and replies how many", func(c *command.Ctx) { zremrange(c, byScore) }, first, slowInRedis(writesValue)},
	{"zremrangebylex", "0.2.0", 4, free, "key min max", "Removes the members in a range of names, if all scores are equal", func(c *command.Ctx) { zremrange(c, byLex) }, first, slowInRedis(writesValue)},
	{"zpopmin", "0.2.0", -2, free, "key [count]", "Removes the members with the lowest scores and replies them", func(c *command.Ctx) { zpop(c, false) }, first, readsAndWrites},
	{"zpopmax", "0.2.0", -2, free, "key [count]", "Removes the members with the highest scores and replies them", func(c *command.Ctx) { zpop(c, true) }, first, readsAndWrites},
	{"zrandmember", "0.2.0", -2, command.ReadOnly | slow, "key [count [WITHSCORES]]", "Replies members of a sorted set at random", func(c *command.Ctx) { runRandomMember(c, data.SortedSet, "WITHSCORES") }, first, readsValue},
	{"zscan", "0.2.0", -3, command.ReadOnly | slow, "key cursor [MATCH pattern] [COUNT count]", "Replies all members of a sorted set with their scores, in one step", func(c *command.Ctx) { runCollectionScan(c, data.SortedSet) }, first, readsValue},
}

const errScoreNaN = "ERR resulting score is not a number (NaN)"

func zadd(c *command.Ctx) {
	var nx, xx, gt, lt, ch, incr bool
	rest := c.Args[2:]
options:
	for ; len(rest) > 0; rest = rest[1:] {
		switch {
		case isOption(rest[0], "NX"):
			nx = true
		case isOption(rest[0], "XX"):
			xx = true
		case isOption(rest[0], "GT"):
			gt = true
		case isOption(rest[0], "LT"):
			lt = true
		case isOption(rest[0], "CH"):
			ch = true
		case isOption(rest[0], "INCR"):
			incr = true
		default:
			break options
		}
	}
	switch {
	case len(rest) == 0 || len(rest)%2 != 0:
		c.W.Error(command.ErrSyntax)
		return
	case nx && xx:
		c.W.Error("ERR XX and NX options at the same time are not compatible")
		return
	case (gt && lt) || (nx && (gt || lt)):
		c.W.Error("ERR GT, LT, and/or NX options at the same time are not compatible")
		return
	case incr && len(rest) > 2:
		c.W.Error("ERR INCR option supports a single increment-element pair")
		return
	}
	for i := 0; i < len(rest); i += 2 { // validate all scores before changing anything
		if _, ok := parseFloat(rest[i]); !ok {
			c.W.Error(errNotFloat)
			return
		}
	}
	v, _, ok := openValueForInsert(c, data.SortedSet)
	if !ok {
		return
	}
	if !nx && !xx && !gt && !lt && !ch && !incr {
		zaddWithoutOptions(c, v, rest)
		return
	}
	added, changed := int64(0), int64(0)
	score, done := 0.0, false // for the reply to ZADD INCR
	for i := 0; i < len(rest); i += 2 {
		score, _ = parseFloat(rest[i])
		was, exists := v.Get(rest[i+1])
		if (exists && nx) || (!exists && xx) {
			continue
		}
		if incr && exists {
			score += was.Score
			if math.IsNaN(score) {
				c.W.Error(errScoreNaN)
				return
			}
		}
		if exists && ((gt && score <= was.Score) || (lt && score >= was.Score)) {
			continue
		}
		done = true
		if exists && score == was.Score {
			continue
		}
		v.Put(&data.Row{Score: score, Text: rest[i+1]})
		changed++
		if !exists {
			added++
		}
	}
	if changed > 0 && !saveValue(c, c.Args[1], v) {
		return
	}
	switch {
	case incr && done:
		c.W.Double(score)
	case incr:
		c.W.Null()
	case ch:
		c.W.Int(changed)
	default:
		c.W.Int(added)
	}
}

// zaddWithoutOptions is the fast path of ZADD, which need not look up each member before storing it. The scores
// must already be validated.
func zaddWithoutOptions(c *command.Ctx, v *data.Value, pairs [][]byte) {
	added := int64(0)
	for i := 0; i < len(pairs); i += 2 {
		score, _ := parseFloat(pairs[i])
		if v.Put(&data.Row{Score: score, Text: pairs[i+1]}) {
			added++
		}
	}
	if len(v.Changes) == 0 || saveValue(c, c.Args[1], v) {
		c.W.Int(added)
	}
}

func zincrby(c *command.Ctx) {
	by, ok := parseFloat(c.Args[2])
	if !ok {
		c.W.Error(errNotFloat)
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.SortedSet)
	if !ok {
		return
	}
	was, _ := v.Get(c.Args[3])
	score := was.Score + by
	if math.IsNaN(score) {
		c.W.Error(errScoreNaN)
		return
	}
	v.Put(&data.Row{Score: score, Text: c.Args[3]})
	if saveValue(c, c.Args[1], v) {
		c.W.Double(score)
	}
}

func writeScore(c *command.Ctx, v *data.Value, member []byte) {
	if row, exists := v.Get(member); exists {
		c.W.Double(row.Score)
	} else {
		c.W.Null()
	}
}

func zscore(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.SortedSet); ok {
		writeScore(c, v, c.Args[2])
	}
}

func zmscore(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.SortedSet); ok {
		c.W.Array(len(c.Args) - 2)
		for _, member := range c.Args[2:] {
			writeScore(c, v, member)
		}
	}
}

func zrank(c *command.Ctx, reverse bool) {
	v, _, ok := openValue(c, c.Args[1], data.SortedSet)
	if !ok {
		return
	}
	rank, exists := v.Rank(c.Args[2])
	if reverse {
		rank = v.Len() - 1 - rank
	}
	if exists {
		c.W.Int(int64(rank))
	} else {
		c.W.Null()
	}
}

// by is the kind of a sorted set range: by rank, by score or lexicographic.
type by uint8

const (
	byRank by = iota
	byScore
	byLex
)

// memberRange is a range of members: two bounds of the same kind.
type memberRange struct {
	by          by
	first, last int64 // the bounds of a range by rank
	scores      [2]float64
	names       [2][]byte
	open        [2]bool // the bound itself is excluded
	end         [2]int  // for a lexicographic bound: −1 for "-", 1 for "+", and 0 otherwise
}

// parseMemberRange reads a range. On failure it writes the error reply.
func parseMemberRange(c *command.Ctx, by by, min, max []byte) (r memberRange, ok bool) {
	r.by = by
	switch by {
	case byRank:
		r.first, ok = parseIntArg(c, min)
		if ok {
			r.last, ok = parseIntArg(c, max)
		}
		return r, ok
	case byScore:
		for i, arg := range [...][]byte{min, max} {
			if len(arg) > 0 && arg[0] == '(' {
				r.open[i], arg = true, arg[1:]
			}
			if len(arg) == 0 {
				continue // an empty bound means 0, as with strtod
			}
			r.scores[i], ok = parseFloat(arg)
			if !ok {
				c.W.Error("ERR min or max is not a float")
				return r, false
			}
		}
		return r, true
	}
	for i, arg := range [...][]byte{min, max} {
		switch {
		case string(arg) == "-":
			r.end[i] = -1
		case string(arg) == "+":
			r.end[i] = 1
		case len(arg) > 0 && (arg[0] == '(' || arg[0] == '['):
			r.open[i], r.names[i] = arg[0] == '(', arg[1:]
		default:
			c.W.Error("ERR min or max not valid string range item")
			return r, false
		}
	}
	return r, true
}

// rankRange returns the rank of the first member of v in the range, and the number of members in the range.
func (r *memberRange) rankRange(v *data.Value) (from, n int) {
	to := 0
	switch r.by {
	case byRank:
		return normalizeRange(r.first, r.last, v.Len())
	case byScore:
		from, to = v.Below(r.scores[0], r.open[0]), v.Below(r.scores[1], !r.open[1])
	default:
		from, to = r.rankOfLexBound(v, 0), r.rankOfLexBound(v, 1)
	}
	return from, max(to-from, 0)
}

// rankOfLexBound returns the rank at which a lexicographic range starts (i = 0), or the rank just past its end (i =
// 1).
func (r *memberRange) rankOfLexBound(v *data.Value, i int) int {
	switch r.end[i] {
	case -1:
		return 0
	case 1:
		return v.Len()
	}
	return v.BelowText(r.names[i], r.open[i] == (i == 0))
}

func zcount(c *command.Ctx, by by) {
	r, ok := parseMemberRange(c, by, c.Args[2], c.Args[3])
	if !ok {
		return
	}
	if v, _, ok := openValue(c, c.Args[1], data.SortedSet); ok {
		_, n := r.rankRange(v)
		c.W.Int(int64(n))
	}
}

func zremrange(c *command.Ctx, by by) {
	r, ok := parseMemberRange(c, by, c.Args[2], c.Args[3])
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.SortedSet)
	if !ok {
		return
	}
	from, n := r.rankRange(v)
	v.Remove(from, n)
	if n == 0 || saveValue(c, c.Args[1], v) {
		c.W.Int(int64(n))
	}
}

// zquery selects a variant of ZRANGE.
type zquery struct {
	by
	reverse bool
	generic bool // plain ZRANGE, whose options set the other fields
}

func zrange(c *command.Ctx, q zquery) {
	scores, limited := false, false
	offset, count := int64(0), int64(-1)
	for opts := c.Args[4:]; len(opts) > 0; opts = opts[1:] {
		switch word := opts[0]; {
		case isOption(word, "WITHSCORES") && (q.generic || q.by != byLex):
			scores = true
		case isOption(word, "LIMIT") && len(opts) > 2 && (q.generic || q.by != byRank):
			var ok bool
			if offset, ok = parseIntArg(c, opts[1]); !ok {
				return
			}
			if count, ok = parseIntArg(c, opts[2]); !ok {
				return
			}
			limited, opts = true, opts[2:]
		case isOption(word, "REV") && q.generic:
			q.reverse = true
		case isOption(word, "BYSCORE") && q.generic && q.by == byRank:
			q.by = byScore
		case isOption(word, "BYLEX") && q.generic && q.by == byRank:
			q.by = byLex
		default:
			c.W.Error(command.ErrSyntax)
			return
		}
	}
	switch {
	case limited && q.by == byRank:
		c.W.Error("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
		return
	case scores && q.by == byLex:
		c.W.Error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
		return
	}
	min, max := c.Args[2], c.Args[3]
	if q.reverse && q.by != byRank {
		min, max = max, min
	}
	r, ok := parseMemberRange(c, q.by, min, max)
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.SortedSet)
	if !ok {
		return
	}
	from, n := r.rankRange(v)
	if q.reverse {
		if q.by == byRank {
			from = v.Len() - from - n
		}
		from += n - 1 // start at the last member of the range
	}
	if skip := int(clamp(offset, n)); offset < 0 {
		n = 0
	} else {
		n -= skip
		if q.reverse {
			from -= skip
		} else {
			from += skip
		}
	}
	if count >= 0 {
		n = int(clamp(count, n))
	}
	writeRowsHeader(c, data.SortedSet, n, scores)
	v.Each(from, n, q.reverse, func(row *data.Row) { writeRow(c, data.SortedSet, row, scores) })
}

func clamp(n int64, maxLen int) int64 { return min(max(n, 0), int64(maxLen)) }

func zpop(c *command.Ctx, highest bool) {
	count, hasCount, ok := parsePopCount(c)
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.SortedSet)
	if !ok {
		return
	}
	before := len(c.W.B)
	n := int(clamp(count, v.Len()))
	if hasCount {
		writeRowsHeader(c, data.SortedSet, n, true)
	} else {
		c.W.Array(2 * n)
	}
	if n == 0 {
		return
	}
	from, at := 0, 0
	if highest {
		from, at = v.Len()-n, v.Len()-1
	}
	v.Each(at, n, highest, func(row *data.Row) {
		if hasCount {
			writeRow(c, data.SortedSet, row, true)
		} else {
			c.W.Bulk(row.Text)
			c.W.Double(row.Score)
		}
	})
	v.Remove(from, n)
	saveAfterReply(c, v, before)
}
