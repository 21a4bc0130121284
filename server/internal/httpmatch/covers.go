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

// Covers reports whether an exclusion leaves nothing of what m matches, apart from odd spellings and case.
func (c *Condition) Covers(m *Condition) bool {
	networks := m.Networks
	if networks == nil {
		networks = []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)} // many sites have no IPv6
	}
	for _, e := range c.Headers {
		if !slices.ContainsFunc(m.Headers, func(h Header) bool { return e.Name == h.Name && patternsCover(e.Values, h.Values, false) }) {
			return false
		}
	}
	return coversAll(c.Methods, m.Methods, strings.EqualFold) &&
		coversAll(c.Networks, networks, func(e, n netip.Prefix) bool { return e.Bits() <= n.Bits() && e.Contains(n.Addr()) }) &&
		patternsCover(c.Hosts, m.Hosts, false) && patternsCover(pathPatterns(c.Paths), pathPatterns(m.Paths), true)
}

// coversAll reports whether each of inner is within one of outer. An empty list stands for everything.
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

// maxWork bounds the instructions that one call of includes visits, because inclusion can take exponential time.
const maxWork = 1 << 18

// patternsCover reports whether every text, or every path, that fits one of inner also fits one of outer. An empty list
// stands for everything. It is false if the patterns are too complex to tell.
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

// compilePatterns compiles an automaton that accepts the whole of a text which one of the patterns fits, or returns nil.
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

// inclusionSearch runs two automata side by side over all texts.
type inclusionSearch struct {
	outer, inner *syntax.Prog
	paths        bool // texts begin with a slash, have no //, and fit with a trailing slash or without
	work         int

	visited []int // for each instruction, the last call of step that has seen it
	steps   int
}

// textBoundary stands for the rune before the first one and after the last.
const textBoundary = -1

// isCounterexample reports whether inner accepts the text of a pattern, and outer does not. That is usual for a sensible
// exclusion, and spares escapes trying each letter at each place.
func (s *inclusionSearch) isCounterexample(glob string) bool {
	text := strings.ReplaceAll(strings.ToLower(glob), "*", "a")
	if text == "" || strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' }) ||
		(s.paths && (text[0] != '/' || strings.HasSuffix(text, "/") || strings.Contains(text, "//"))) {
		return false
	}
	defer func(work int) { s.work = work }(s.work) // the bound is for escapes
	accepts := func(prog *syntax.Prog) bool {
		pcs, last := []uint32{uint32(prog.Start)}, rune(textBoundary)
		for _, c := range text {
			pcs, last = s.nextStates(prog, pcs, last, c), c
		}
		return s.isAccepting(prog, pcs, last)
	}
	return accepts(s.inner) && !accepts(s.outer)
}

// mayHaveCounterexample reports whether inner accepts a text that outer does not, or the work has run out.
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
			key := []byte{byte(syntax.EmptyOpContext(c, textBoundary)), 0} // all that matters of c
			if c == '/' {
				key[1] = 1
			}
			for _, pc := range slices.Concat(to.outer, []uint32{0}, to.inner) { // instruction 0 fails, so no state has it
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

// representativeRunes returns a rune for each kind that the automata tell apart.
func (s *inclusionSearch) representativeRunes() []rune {
	all := []rune("/a0-~")
	insts := slices.Concat(s.outer.Inst, s.inner.Inst)
	for _, inst := range insts {
		for _, c := range inst.Rune {
			all = append(all, unicode.ToLower(c))
			if len(inst.Rune) > 1 { // the end of a range
				all = append(all, c-1, c+1)
			}
		}
	}
	slices.Sort(all)
	all = slices.DeleteFunc(slices.Compact(all), func(c rune) bool { return c < ' ' || c > unicode.MaxRune })
	return dropEquivalentRunes(all, insts)
}

// dropEquivalentRunes keeps one of the runes that every instruction treats alike. A class such as \pL has hundreds of
// ranges, and more with each version of Unicode, so a letter for each range would use up maxWork.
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
		isWord  bool   // for \b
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

// isAccepting reports whether a text that has led to the instructions at pcs may end there.
func (s *inclusionSearch) isAccepting(prog *syntax.Prog, pcs []uint32, last rune) bool {
	return s.nextStates(prog, pcs, last, textBoundary) != nil ||
		(s.paths && last != '/' && s.nextStates(prog, s.nextStates(prog, pcs, last, '/'), '/', textBoundary) != nil)
}

// nextStates returns the sorted instructions that follow pcs when c follows last. At the edge, those are the matches.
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
