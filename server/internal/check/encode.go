package check

import (
	"slices"
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
)

var (
	limitWord, limitAllWord, enforceWord = []byte("LIMIT"), []byte("LIMITALL"), []byte("ENFORCE")
	idWord, ttlWord, maxWaitWord         = []byte("ID"), []byte("TTL"), []byte("MAXWAIT")
	unlessBlockedWord                    = []byte("UNLESSBLOCKED")
)

// Encoder writes checks as the words of commands. The words share the memory of the check and of the encoder, and stay
// valid until Reset, even when that memory grows. The zero value is ready.
type Encoder struct {
	words [][]byte
	text  []byte
}

// Reset makes the memory available again, and lets go of that of the checks.
func (e *Encoder) Reset() {
	clear(e.words)
	e.words, e.text = e.words[:0], e.text[:0]
}

// Limit returns the LIMIT for one limit of c.
func (e *Encoder) Limit(c *Check, l *Limit) [][]byte {
	first := len(e.words)
	e.words = append(e.words, limitWord, l.Policy, l.Key, e.costOf(l))
	if c.Mode != limit.Consume {
		e.words = append(e.words, e.Word(ModeOption(c.Mode).String()))
	}
	if c.Shadow {
		e.words = append(e.words, e.Word("SHADOW"))
	}
	if len(l.Address) > 0 {
		e.words = append(e.words, e.Word("FROM"), l.Address)
	}
	e.addOption(idWord, c.IDOf(l))
	e.addTerms(c)
	return slices.Clip(e.words[first:])
}

// LimitAll returns the LIMITALL for the limits of c that are Together.
func (e *Encoder) LimitAll(c *Check) [][]byte {
	first := len(e.words)
	e.words = append(e.words, limitAllWord)
	for i := range c.Limits {
		if l := &c.Limits[i]; l.Handling == Together {
			e.words = append(e.words, l.Policy, l.Key, e.costOf(l))
			e.addOption(idWord, c.IDOf(l))
		}
	}
	e.addTerms(c)
	return slices.Clip(e.words[first:])
}

// Enforce returns the ENFORCE for c. It leaves no receipts, so only the limits' own IDs are sent, for leases.
func (e *Encoder) Enforce(c *Check) [][]byte {
	first, begin := len(e.words), len(e.text)
	e.text = append(e.text, c.DefaultFail.String()...)
	if c.Revision != 0 {
		e.text = AppendRevision(e.text, c.Revision)
	}
	e.words = append(e.words, enforceWord, slices.Clip(e.text[begin:]))
	for i := range c.Limits {
		l := &c.Limits[i]
		e.words = append(e.words, e.Word(handlingWords[l.Handling]), l.Policy, l.Key, e.costOf(l), e.Word(l.Fail.String()), l.Counter, l.Address, l.ID)
	}
	e.addOption(unlessBlockedWord, c.UnlessBlocked)
	return slices.Clip(e.words[first:])
}

// AppendRevision appends what follows the failure mode in the first argument of a sidecar's ENFORCE.
func AppendRevision(dst []byte, revision uint64) []byte {
	return strconv.AppendUint(append(dst, '@'), revision, 10)
}

// addTerms adds the options that end LIMIT and LIMITALL.
func (e *Encoder) addTerms(c *Check) {
	e.addOption(maxWaitWord, c.MaxWait.Word)
	e.addOption(ttlWord, c.TTL.Word)
	e.addOption(unlessBlockedWord, c.UnlessBlocked)
}

func (e *Encoder) addOption(name, value []byte) {
	if value != nil {
		e.words = append(e.words, name, value)
	}
}

// costOf passes a parsed cost on as it came, so that the store rejects an invalid one in its usual order.
func (e *Encoder) costOf(l *Limit) []byte {
	if l.costWord != nil {
		return l.costWord
	}
	return e.Number(l.Cost)
}

// Word returns text as a word.
func (e *Encoder) Word(text string) []byte {
	begin := len(e.text)
	e.text = append(e.text, text...)
	return slices.Clip(e.text[begin:])
}

// Number returns n as a word.
func (e *Encoder) Number(n int64) []byte {
	begin := len(e.text)
	e.text = strconv.AppendInt(e.text, n, 10)
	return slices.Clip(e.text[begin:])
}
