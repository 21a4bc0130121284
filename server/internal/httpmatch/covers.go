package httpmatch

import (
	"encoding/binary"
	"net/netip"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// Covers reports whether the exclusion c excludes every request that m matches, ignoring unusual encodings and
// letter case.
func (c *Condition) Covers(m *Condition) bool {
	networks := m.Networks
	if networks == nil {
		networks = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)} // excluding all of IPv4 counts as excluding everything, because many sites have no IPv6
	}
	for _, e := range c.Headers {
		if !slices.ContainsFunc(m.Headers, func(h Header) bool { return e.Name == h.Name && patternsCover(e.Values, h.Values, false) }) {
			return false
		}
	}
	return coversAll(c.Methods, m.Methods, includesMethod) &&
		coversAll(c.Networks, networks, func(e, n netip.Prefix) bool { return e.Bits() <= n.Bits() && e.Contains(n.Addr()) }) &&
		patternsCover(c.Hosts, m.Hosts, false) && patternsCover(pathPatterns(c.Paths), pathPatterns(m.Paths), true)
}

// coversAll reports whether every element of inner is within some element of outer. A nil list stands for
// everything.
func coversAll[T any](outer, inner []T, within func(outer, inner T) bool) bool {
	return outer == nil || (inner != nil && !slices.ContainsFunc(inner, func(i T) bool {
		return !slices.ContainsFunc(outer, func(o T) bool { return within(o, i) })
	}))
}

func pathPatterns(paths []Path) (all []Pattern) {
	for _, p := range paths {
		all = append(all, p.Pattern)
	}
	return all
}

// maxWork bounds the regexp instructions that one call of patternsCover visits, because testing language inclusion
// can take exponential time.
const maxWork = 1 << 18

// patternsCover reports whether every string (every path, if paths is set) that matches an inner pattern also
// matches an outer pattern. A nil list matches everything. The result is false if the patterns are too complex to
// decide.
func patternsCover(outer, inner []Pattern, paths bool) bool {
	if outer == nil || (paths && slices.Contains(outer, Pattern{Glob: "/*"})) {
		return true
	}
	if inner == nil {
		inner = []Pattern{{Glob: "*"}}
	}
	s := inclusionSearch{paths: paths}
	for _, p := range inner {
		if slices.ContainsFunc(outer, func(o Pattern) bool { return o.Regexp == nil && p.Regexp == nil && matchGlob(o.Glob, p.Glob) }) {
			continue
		}
		if s.outer == nil {
			s.outer = compilePatterns(outer...)
		}
		s.inner = compilePatterns(p)
		if s.outer == nil || s.inner == nil || s.isCounterexample(p.Glob) || s.mayHaveCounterexample() {
			return false
		}
	}
	return true
}

func (p Pattern) regexpSource() string {
	if p.Regexp != nil {
		return p.Regexp.String()
	}
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(p.Glob), `\*`, ".*") + "$"
}

// compilePatterns compiles an automaton that consumes a whole string and accepts it if any of the patterns matches.
// It returns nil if a pattern cannot be parsed.
func compilePatterns(all ...Pattern) *syntax.Prog {
	choice := &syntax.Regexp{Op: syntax.OpAlternate}
	for _, p := range all {
		parsed, err := syntax.Parse(p.regexpSource(), syntax.Perl|syntax.FoldCase|syntax.DotNL)
		if err != nil {
			return nil
		}
		choice.Sub = append(choice.Sub, parsed.Simplify())
	}
	anything := &syntax.Regexp{Op: syntax.OpStar, Sub: []*syntax.Regexp{{Op: syntax.OpAnyChar}}}
	prog, _ := syntax.Compile(&syntax.Regexp{Op: syntax.OpConcat, Sub: []*syntax.Regexp{anything, choice, anything}})
	return prog
}

// inclusionSearch runs two automata in lockstep to look for a counterexample: a string that inner accepts and outer
// does not.
type inclusionSearch struct {
	outer, inner *syntax.Prog
	paths        bool // the strings are paths: they begin with a slash, contain no //, and match with or without a trailing slash
	work         int

	visited []int // for each instruction, the number of the nextStates call (s.steps) that last visited it
	steps   int
}

// textBoundary is the pseudo-rune before the start and after the end of a string.
const textBoundary = -1

// isCounterexample tries one sample string: glob with each * replaced by a letter. It reports whether s.inner
// accepts the sample and s.outer does not. For most sensible exclusions, this avoids the exhaustive search in
// mayHaveCounterexample.
func (s *inclusionSearch) isCounterexample(glob string) bool {
	text := strings.ReplaceAll(strings.ToLower(glob), "*", "a")
	if text == "" || strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' }) ||
		(s.paths && (text[0] != '/' || strings.HasSuffix(text, "/") || strings.Contains(text, "//"))) {
		return false
	}
	defer func(work int) { s.work = work }(s.work) // this shortcut does not count towards maxWork
	accepts := func(prog *syntax.Prog) bool {
		pcs, last := []uint32{uint32(prog.Start)}, rune(textBoundary)
		for _, c := range text {
			pcs, last = s.nextStates(prog, pcs, last, c), c
		}
		return s.isAccepting(prog, pcs, last)
	}
	return accepts(s.inner) && !accepts(s.outer)
}

// mayHaveCounterexample searches breadth-first for a string that s.inner accepts and s.outer does not. It also
// returns true if the search exceeds maxWork.
func (s *inclusionSearch) mayHaveCounterexample() bool {
	type state struct {
		outer, inner []uint32
		last         rune
	}
	letters, seen := s.representativeRunes(), map[string]bool{}
	queue := []state{{[]uint32{uint32(s.outer.Start)}, []uint32{uint32(s.inner.Start)}, textBoundary}}
	for ; len(queue) > 0; queue = queue[1:] {
		from := queue[0]
		for _, c := range letters {
			if s.paths && ((from.last == textBoundary && c != '/') || (from.last == '/' && c == '/')) {
				continue
			}
			to := state{s.nextStates(s.outer, from.outer, from.last, c), s.nextStates(s.inner, from.inner, from.last, c), c}
			key := []byte{byte(syntax.EmptyOpContext(c, textBoundary)), 0} // encodes only the properties of c that affect the next step
			if c == '/' {
				key[1] = 1
			}
			for _, pc := range slices.Concat(to.outer, []uint32{0}, to.inner) { // 0 is a safe separator: instruction 0 is InstFail, which no state contains
				key = binary.LittleEndian.AppendUint32(key, pc)
			}
			if s.work > maxWork {
				return true
			}
			if seen[string(key)] {
				continue
			}
			complete := !s.paths || c != '/' || from.last == textBoundary
			if complete && s.isAccepting(s.inner, to.inner, c) && !s.isAccepting(s.outer, to.outer, c) {
				return true
			}
			seen[string(key)], queue = true, append(queue, to)
		}
	}
	return false
}

// maxClasses is how many different character classes the bit set of dropEquivalentRunes can hold.
const maxClasses = 64

// representativeRunes returns a rune from each class of runes that the automata distinguish.
func (s *inclusionSearch) representativeRunes() []rune {
	all := []rune("/a0-~")
	insts := slices.Concat(s.outer.Inst, s.inner.Inst)
	for _, inst := range insts {
		for _, c := range inst.Rune {
			all = append(all, unicode.ToLower(c))
			if len(inst.Rune) > 1 { // c is a bound of a range, so also try its neighbours
				all = append(all, c-1, c+1)
			}
		}
	}
	slices.Sort(all)
	all = slices.DeleteFunc(slices.Compact(all), func(c rune) bool { return c < ' ' || c > unicode.MaxRune })
	return dropEquivalentRunes(all, insts)
}

// dropEquivalentRunes keeps one rune from each group of runes that all instructions treat alike. A class such as
// \pL has hundreds of ranges, and more with each version of Unicode. Trying one rune per range would use up
// maxWork.
func dropEquivalentRunes(runes []rune, insts []syntax.Inst) []rune {
	literals := map[rune]bool{'/': true}
	var classes []syntax.Inst
	for _, inst := range insts {
		sameRanges := func(class syntax.Inst) bool { return slices.Equal(class.Rune, inst.Rune) }
		if len(inst.Rune) == 1 {
			for c := inst.Rune[0]; !literals[c]; c = unicode.SimpleFold(c) {
				literals[c] = true
			}
		} else if len(inst.Rune) > 1 && !slices.ContainsFunc(classes, sameRanges) {
			classes = append(classes, inst)
		}
		if len(classes) > maxClasses {
			return runes
		}
	}
	type kind struct {
		classes uint64 // bit i: the rune is in classes[i]
		isWord  bool   // the rune is a word character, which matters for \b
	}
	seen := map[kind]bool{}
	var kept []rune
	for _, c := range runes {
		if literals[c] {
			kept = append(kept, c)
			continue
		}
		k := kind{isWord: syntax.IsWordChar(c)}
		for i := range classes {
			if classes[i].MatchRune(c) {
				k.classes |= 1 << i
			}
		}
		if !seen[k] {
			seen[k] = true
			kept = append(kept, c)
		}
	}
	return kept
}

// isAccepting reports whether prog accepts an input that has led to the states pcs. last is the final rune of the
// input.
func (s *inclusionSearch) isAccepting(prog *syntax.Prog, pcs []uint32, last rune) bool {
	return s.nextStates(prog, pcs, last, textBoundary) != nil ||
		(s.paths && last != '/' && s.nextStates(prog, s.nextStates(prog, pcs, last, '/'), '/', textBoundary) != nil)
}

// nextStates returns the sorted instructions that are reached from pcs by consuming c. last is the previous rune.
// If c is textBoundary, it returns the reachable match instructions instead.
func (s *inclusionSearch) nextStates(prog *syntax.Prog, pcs []uint32, last, c rune) (next []uint32) {
	s.steps++
	if len(s.visited) < len(prog.Inst) {
		s.visited = make([]int, len(prog.Inst))
	}
	var visit func(pc uint32)
	visit = func(pc uint32) {
		if s.visited[pc] == s.steps {
			return
		}
		s.visited[pc] = s.steps
		s.work++
		switch inst := &prog.Inst[pc]; inst.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			if c == textBoundary {
				next = append(next, pc)
			}
		case syntax.InstAlt, syntax.InstAltMatch:
			visit(inst.Out)
			visit(inst.Arg)
		case syntax.InstCapture, syntax.InstNop:
			visit(inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(last, c) {
				visit(inst.Out)
			}
		default:
			if c != textBoundary && inst.MatchRune(c) {
				next = append(next, inst.Out)
			}
		}
	}
	for _, pc := range pcs {
		visit(pc)
	}
	slices.Sort(next)
	return slices.Compact(next)
}
