package introspect

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
)

// revisionOption is a keyword of APPLY or ROLLBACK.
type revisionOption struct {
	values    int
	applyOnly bool // the option is valid only for APPLY, and may be repeated
}

var changeOptions = map[string]revisionOption{
	"DRYRUN": {}, "CONFIRM": {}, "IF": {values: 1}, "AUTHOR": {values: 1},
	"REMOVE": {1, true}, "FILE": {3, true},
}

// parseChange parses the args after APPLY or ROLLBACK. q.Author is the client's unverified claim. On error, q holds
// the options parsed so far.
func parseChange(rollback bool, args [][]byte) (q control.Change, err error) {
	q = control.Change{Rollback: rollback, Files: map[revision.Kind][]revision.File{}}
	want := "DRYRUN, CONFIRM, IF, AUTHOR, REMOVE or FILE"
	if rollback {
		want = "a revision first, and then DRYRUN, CONFIRM, IF or AUTHOR"
	}
	if rollback && len(args) > 0 && len(args[0]) > 0 && args[0][0] <= '9' {
		q.To, err = parseRevisionNumber(args[0], 1)
		args = args[1:]
	}
	err = cmp.Or(err, checkMemoryForArgs(args))
	seen := map[string]bool{}
	for len(args) > 0 && err == nil {
		word := strings.ToUpper(string(args[0][:min(len(args[0]), 16)]))
		o, known := changeOptions[word]
		switch {
		case !known || (o.applyOnly && rollback):
			return q, fmt.Errorf("unknown option %s: want %s", policy.Quote(args[0]), want)
		case len(args) <= o.values:
			return q, fmt.Errorf("%s has %d values: want %d", word, len(args)-1, o.values)
		case seen[word] && !o.applyOnly:
			return q, fmt.Errorf("%s is given twice", word)
		}
		values := args[1 : 1+o.values]
		seen[word], args = true, args[1+o.values:]
		switch word {
		case "DRYRUN":
			q.DryRun = true
		case "CONFIRM":
			q.Confirmed = true
		case "IF":
			q.If = new(uint64)
			*q.If, err = parseRevisionNumber(values[0], 0)
		case "AUTHOR":
			q.Author = string(values[0])
		case "REMOVE":
			q.Remove = append(q.Remove, parseKind(values[0]))
		case "FILE":
			// The text is copied, because a revision outlives the buffer of the connection.
			k, parts := parseKind(values[0]), [][]byte{values[2]}
			for ; len(args) > 1 && command.EqualFold(args[0], "MORE"); args = args[2:] {
				parts = append(parts, args[1])
			}
			text := bytes.Join(parts, nil)
			q.Files[k] = append(q.Files[k], revision.File{Name: cmp.Or(string(values[1]), string(k)), Text: text})
			err = k.Check()
		}
	}
	return q, err
}

// checkMemoryForArgs returns an error if there is no memory to copy the arguments.
func checkMemoryForArgs(args [][]byte) error {
	size := int64(0)
	for _, arg := range args {
		size += int64(len(arg))
	}
	if err := memlimit.Check(memlimit.Serving, size); err != nil {
		return fmt.Errorf("the files have about %d bytes, and were not loaded: %w", size, err)
	}
	return nil
}

func parseKind(arg []byte) revision.Kind { return revision.Kind(strings.ToLower(string(arg))) }

func parseRevisionNumber(arg []byte, minValue uint64) (uint64, error) {
	n, ok := command.ParseNumber(arg, math.MaxInt64)
	if !ok || n < minValue {
		return 0, fmt.Errorf("there is no revision %s: want a number from REVISION LIST", policy.Quote(arg))
	}
	return n, nil
}

// parseRevisionNumbers parses up to maxCount revision numbers. Omitted numbers are returned as 0.
func parseRevisionNumbers(c *command.ConnCtx, maxCount int) (numbers []uint64, err error) {
	if len(c.Args)-2 > maxCount {
		return nil, fmt.Errorf("there are too many arguments: %s", c.Cmd.Usage())
	}
	numbers = make([]uint64, maxCount)
	for i, word := range c.Args[2:] {
		numbers[i], err = parseRevisionNumber(word, 1)
		if err != nil {
			return nil, err
		}
	}
	return numbers, nil
}
