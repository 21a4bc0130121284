package httpmatch

import (
	"math/bits"
	"strings"
	"unicode/utf8"
)

// A symbol is a byte that stands for one rune, as the regexp package decodes runes. An ASCII character is its own
// symbol. The other symbols are these.
const (
	eitherCase = 0x80 // plus the caselessBits of an ASCII letter: the runes that case folding equates with the letter
	nonASCII   = 0xa0 // every other rune, and a byte of invalid UTF-8
	noSymbol   = 0xff // occurs in no text
)

// caselessBits masks the bits that all symbols of an ASCII letter have in common.
const caselessBits = 0x1f

// toSymbol returns the symbol of c, ignoring case if fold is set.
func toSymbol(c rune, fold bool) byte {
	switch {
	case fold && uint32(c|0x20-'a') < 26:
		return eitherCase | byte(c)&caselessBits
	case c < utf8.RuneSelf:
		return byte(c)
	case c == '\u212a': // the Kelvin sign and the long s are the only other runes that fold to ASCII
		return eitherCase | 'k'&caselessBits
	case c == '\u017f':
		return eitherCase | 's'&caselessBits
	}
	return nonASCII
}

// appendSymbols appends the symbols of a literal. exact is false if the symbols also match other text.
func appendSymbols(to []byte, literal string, fold bool) (symbols []byte, exact bool) {
	exact = true
	for _, c := range literal {
		to = append(to, toSymbol(c, fold))
		exact = exact && c < utf8.RuneSelf
	}
	return to, exact
}

// pairSet is a Bloom filter of pairs of adjacent symbols, ignoring case. A text that lacks a pair of a literal cannot
// contain the literal, which rules out most patterns for a short text with one instruction.
type pairSet uint64

// hashPair returns the set of one pair.
func hashPair(first, second byte) pairSet {
	hash := (first&caselessBits)*11 + second&caselessBits
	return 1 << (hash % 64)
}

// blockSize is the number of positions in a block: the bits of a word.
const blockSize = 64

// block describes consecutive positions of a text, with one bit for each. A position lies before a rune, or at the
// end of a value.
type block struct {
	low, high    [16]uint64 // by the halves of the next rune's symbol, which takes an eighth of the memory of a word per symbol
	runes        uint64     // a rune follows
	starts, ends uint64     // a value starts or ends here
}

// findSymbol returns the positions that lie before a symbol.
func (b *block) findSymbol(symbol byte) uint64 { return b.low[symbol&15] & b.high[symbol>>4] }

// positionIndex describes a list of values, laid end to end. A matcher keeps the positions that it has reached in a
// bit set with one word per block, and advances all of them at once, as in Parabix. So the content of the values
// cannot make the matcher backtrack, and many short values cost as much as one long value.
type positionIndex []block

// appendIndex appends the index of values, which must not be empty. A value that extends its predecessor shares the
// predecessor's positions. pairs has at least the pairs of all values.
func appendIndex(to []block, values []string) (blocks []block, pairs pairSet) {
	begin := len(to)
	to = append(to, block{starts: 1})
	b, bit := &to[begin], uint64(1)
	advance := func() {
		bit <<= 1
		if bit == 0 {
			to = append(to, block{})
			b, bit = &to[len(to)-1], 1
		}
	}
	var previous string
	var lastSymbol byte
	for _, value := range values {
		rest, extends := strings.CutPrefix(value, previous)
		splitsRune := previous != "" && rest != "" && !utf8.RuneStart(rest[0])
		if !extends || splitsRune {
			advance() // no rune follows the end of the previous value, so no match crosses that end
			b.starts |= bit
			rest = value
		}
		for _, c := range rest {
			symbol := toSymbol(c, false)
			b.low[symbol&15] |= bit
			b.high[symbol>>4] |= bit
			pairs |= hashPair(lastSymbol, symbol)
			lastSymbol = symbol
			advance()
		}
		b.ends |= bit
		previous = value
	}
	for i := begin; i < len(to); i++ {
		to[i].deriveClasses()
	}
	return to, pairs
}

// deriveClasses fills in the positions of the symbols for either case, and those of all runes.
func (b *block) deriveClasses() {
	b.high[eitherCase>>4] |= b.high['A'>>4] | b.high['a'>>4]
	b.high[eitherCase>>4+1] |= b.high['P'>>4] | b.high['p'>>4]
	for _, positions := range &b.high {
		b.runes |= positions
	}
}

// markStarts sets reached to the starts of the values.
func (x positionIndex) markStarts(reached []uint64) {
	for i := range x {
		reached[i] = x[i].starts
	}
}

// hasEnd reports whether reached contains the end of a value.
func (x positionIndex) hasEnd(reached []uint64) bool {
	for i := range x {
		if reached[i]&x[i].ends != 0 {
			return true
		}
	}
	return false
}

// skipLiteral moves each reached position past the symbols, or drops the position if other text follows. It reports
// whether a position remains.
func (x positionIndex) skipLiteral(reached []uint64, symbols []byte) bool {
	for len(symbols) > blockSize { // carries has one bit per symbol
		if !x.skipLiteral(reached, symbols[:blockSize]) {
			return false
		}
		symbols = symbols[blockSize:]
	}
	var remaining uint64
	var carries uint64 // bit n: symbol n has moved a position out of the previous block
	for i := range x {
		b, positions, incoming := &x[i], reached[i], carries
		carries = 0
		for n, symbol := range symbols {
			if positions|incoming == 0 {
				break
			}
			positions &= b.findSymbol(symbol)
			carries |= positions >> 63 << (n & 63)
			positions = positions<<1 | incoming&1
			incoming >>= 1
		}
		reached[i] = positions
		remaining |= positions
	}
	return remaining != 0
}

// skipGap moves each reached position past any number of runes other than stop, and past at least one rune if
// nonEmpty is set.
func (x positionIndex) skipGap(reached []uint64, stop byte, nonEmpty bool) {
	var sum, sumCarry, shiftCarry uint64
	for i := range x {
		allowed := x[i].runes &^ x[i].findSymbol(stop)
		// Adding a bit to a run of ones flips all bits from that bit to the first bit after the run.
		sum, sumCarry = bits.Add64(reached[i]&allowed, allowed, sumCarry)
		reached[i] |= sum ^ allowed
		if nonEmpty {
			movable := reached[i] & allowed
			reached[i] = movable<<1 | shiftCarry
			shiftCarry = movable >> 63
		}
	}
}
