package httpmatch

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode"
	"unicode/utf8"
)

// wildcard is a regular expression reduced to literals, gaps and choices. A step costs a few instructions for each
// block of a positionIndex, while the regexp package takes tens of nanoseconds for each byte.
//
// A wildcard matches every value that its expression matches. If the expression has parts that steps cannot express,
// the wildcard matches other values too, and serves only as a prefilter.
type wildcard struct {
	pairs pairSet // of the literals that every match contains
	steps []step
	exact bool // the wildcard matches only what the expression matches
}

// step is a literal, a choice, or else a gap.
type step struct {
	literal  []byte   // symbols
	choices  [][]step // alternatives
	stop     byte     // the symbol that a gap cannot contain
	nonEmpty bool     // a gap has at least one rune
}

// anyText is the gap for .* in an expression.
var anyText = step{stop: noSymbol}

// maxNesting is the deepest nesting of choices in a wildcard. Each level needs two more sets of positions.
const maxNesting = 3

// SetRegexp sets p.Regexp, which may be nil, and derives the pattern's wildcard.
func (p *Pattern) SetRegexp(re *regexp.Regexp) {
	p.Regexp, p.wildcard = re, nil
	if re == nil {
		return
	}
	parsed, err := syntax.Parse(re.String(), syntax.Perl)
	if err == nil {
		p.wildcard = compileWildcard(parsed)
	}
}

// compileWildcard returns a wildcard that matches whole values. A gap stands for each missing anchor.
func compileWildcard(re *syntax.Regexp) *wildcard {
	parts := []*syntax.Regexp{re}
	if re.Op == syntax.OpConcat {
		parts = re.Sub
	}
	w := &wildcard{exact: true}
	var head, tail []step
	if parts[0].Op == syntax.OpBeginText {
		parts = parts[1:]
	} else {
		head = []step{anyText}
	}
	if len(parts) > 0 && parts[len(parts)-1].Op == syntax.OpEndText {
		parts = parts[:len(parts)-1]
	} else {
		tail = []step{anyText}
	}
	w.steps = slices.Concat(head, w.compileSteps(parts, 0), tail)
	for _, s := range w.steps {
		for i := 1; i < len(s.literal); i++ {
			w.pairs |= hashPair(s.literal[i-1], s.literal[i])
		}
	}
	return w
}

// compileSteps returns the steps for a concatenation that lies within depth choices. It clears w.exact if the steps
// match more than the parts do.
func (w *wildcard) compileSteps(parts []*syntax.Regexp, depth int) (steps []step) {
	for _, re := range parts {
		isChoice := re.Op == syntax.OpAlternate || re.Op == syntax.OpQuest
		switch {
		case re.Op == syntax.OpEmptyMatch:
		case re.Op == syntax.OpConcat, re.Op == syntax.OpCapture:
			steps = append(steps, w.compileSteps(re.Sub, depth)...)
		case re.Op == syntax.OpLiteral:
			symbols, exact := appendSymbols(nil, string(re.Rune), re.Flags&syntax.FoldCase != 0)
			steps = append(steps, step{literal: symbols})
			w.exact = w.exact && exact
		case re.Op == syntax.OpStar, re.Op == syntax.OpPlus:
			gap, exact := compileGap(re)
			steps = append(steps, gap)
			w.exact = w.exact && exact
		case isChoice && depth < maxNesting:
			steps = append(steps, w.compileChoice(re, depth))
		default:
			steps = append(steps, anyText)
			w.exact = false
		}
	}
	return steps
}

// compileChoice returns the step for an alternation or an optional part.
func (w *wildcard) compileChoice(re *syntax.Regexp, depth int) (choice step) {
	for i := range re.Sub {
		choice.choices = append(choice.choices, w.compileSteps(re.Sub[i:i+1], depth+1))
	}
	if re.Op == syntax.OpQuest {
		choice.choices = append(choice.choices, nil)
	}
	return choice
}

// compileGap returns the narrowest gap that covers a repetition, and whether the two are equal.
func compileGap(repetition *syntax.Regexp) (gap step, exact bool) {
	repeated := repetition.Sub[0]
	if repeated.Op != syntax.OpAnyChar && repeated.Op != syntax.OpCharClass {
		return anyText, false
	}
	gap = step{stop: noSymbol, nonEmpty: repetition.Op == syntax.OpPlus}
	if repeated.Op == syntax.OpAnyChar {
		return gap, true
	}
	for _, separator := range "/." { // of path segments, and of the labels of a host
		if !classContains(repeated.Rune, separator) {
			gap.stop = byte(separator)
			allOthers := []rune{0, separator - 1, separator + 1, unicode.MaxRune}
			return gap, slices.Equal(repeated.Rune, allOthers)
		}
	}
	return gap, false
}

// classContains reports whether c is in a character class, which lists the bounds of its ranges.
func classContains(class []rune, c rune) bool {
	for bounds := range slices.Chunk(class, 2) {
		if bounds[0] <= c && c <= bounds[1] {
			return true
		}
	}
	return false
}

// mayMatchStart returns false only if value does not begin with the wildcard's leading literal. It needs no index.
func (w *wildcard) mayMatchStart(value string) bool {
	if len(w.steps) == 0 {
		return true
	}
	for i, symbol := range w.steps[0].literal {
		if i == len(value) {
			return false
		}
		if value[i] >= utf8.RuneSelf { // from here on, bytes and symbols do not line up
			return true
		}
		if value[i]&caselessBits != symbol&caselessBits {
			return false
		}
	}
	return true
}

// scratchWords returns the length of the scratch space that matchSteps needs.
func (x positionIndex) scratchWords() int { return (1 + 2*maxNesting) * len(x) }

// matchSteps reports whether the steps match one of the indexed values from its start to its end.
func (x positionIndex) matchSteps(steps []step, scratch []uint64) bool {
	reached := scratch[:len(x)]
	x.markStarts(reached)
	return x.skipSteps(reached, steps, scratch[len(x):]) && x.hasEnd(reached)
}

// skipSteps moves the reached positions past the steps. It returns false as soon as a literal leaves no position.
func (x positionIndex) skipSteps(reached []uint64, steps []step, scratch []uint64) bool {
	for i := range steps {
		switch s := &steps[i]; {
		case s.literal != nil:
			if !x.skipLiteral(reached, s.literal) {
				return false
			}
		case s.choices != nil:
			x.skipChoices(reached, s.choices, scratch)
		default:
			x.skipGap(reached, s.stop, s.nonEmpty)
		}
	}
	return true
}

// skipChoices moves the reached positions past any one of the choices.
func (x positionIndex) skipChoices(reached []uint64, choices [][]step, scratch []uint64) {
	before, after := scratch[:len(x)], scratch[len(x):2*len(x)]
	copy(before, reached)
	clear(reached)
	for _, steps := range choices {
		copy(after, before)
		if !x.skipSteps(after, steps, scratch[2*len(x):]) {
			continue
		}
		for i, positions := range after {
			reached[i] |= positions
		}
	}
}
