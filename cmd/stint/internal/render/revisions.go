package render

import (
	"bufio"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf16"

	"github.com/stint-dev/stint/server/input"
)

// KeptRevision is a stored revision of the configuration, as --json prints it.
type KeptRevision struct {
	Number   int64    `json:"number"`
	TimeMs   int64    `json:"time_ms"`
	Author   string   `json:"author"`
	Source   string   `json:"source"`   // files, apply or rollback
	Restores int64    `json:"restores"` // the revision that a rollback has gone back to, or 0
	Changed  []string `json:"changed"`  // the kinds of files that changed
	Warnings []string `json:"warnings"` // warnings about files that were adopted without an operator's confirmation
}

// File is a file of a revision.
type File struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	Text string `json:"text"`
}

// Content is a revision with its files.
type Content struct {
	KeptRevision
	Files []File `json:"files"`
}

// Difference is a policy, rule or Envoy limit that a change touches.
type Difference struct {
	Kind        string `json:"kind"`
	Name        string `json:"name"`
	Action      string `json:"action"` // added, changed or removed
	Before      string `json:"before"`
	After       string `json:"after"`
	Consequence string `json:"consequence"`
	Confirm     bool   `json:"confirm"`
}

// Comparison holds the differences between two revisions, or between a revision and local files.
type Comparison struct {
	From     int64        `json:"from"`    // 0: there was no revision
	To       int64        `json:"to"`      // 0 if the new side is not a stored revision
	Changed  []string     `json:"changed"` // the kinds of files that changed
	Changes  []Difference `json:"changes"`
	Warnings []string     `json:"warnings"`
}

// Outcome is the result of an apply or a rollback, or of its dry run. Outcome.To is the number of the new revision,
// or 0 if none was created.
type Outcome struct {
	Comparison
	Applied           bool     `json:"applied"`
	Restores          int64    `json:"restores"`
	NeedsConfirmation bool     `json:"needs_confirmation"`
	Behind            []string `json:"behind"` // nodes that have not confirmed the revision
}

// printSanitized is like printLine, but replaces unprintable characters. Use it for text from users or from a
// server.
func (p *Printer) printSanitized(format string, args ...any) {
	p.printLine("%s", input.Printable(fmt.Sprintf(format, args...)))
}

// Comparison writes the differences with their consequences. Differences that need confirmation are marked with
// "!".
func (p *Printer) Comparison(c *Comparison) {
	buffer, buffered := bufio.NewWriter(p.W), *p // there may be tens of thousands of lines
	defer func() { _ = buffer.Flush() }()
	buffered.W, p = buffer, &buffered
	kinds := slices.Clone(c.Changed)
	// Add the kinds that c.Changed lacks. Even a change to rules alone can affect policies, by pushing a removed
	// policy out of the revision history.
	for _, d := range c.Changes {
		if !slices.Contains(kinds, d.Kind) {
			kinds = append(kinds, d.Kind)
		}
	}
	for _, kind := range kinds {
		p.printSanitized("%s:", kind)
		none := true
		for _, d := range c.Changes {
			if d.Kind == kind {
				none = false
				p.writeDifference(d)
			}
		}
		if none {
			p.printLine("  every limit stays as it is")
		}
	}
	if len(c.Changes) > screenful {
		p.writeDiffSummary(c.Changes)
	}
	for _, w := range c.Warnings {
		p.printSanitized("warning: %s", w)
	}
}

// screenful is how many differences an operator can be expected to see without scrolling.
const screenful = 10

// writeDiffSummary writes the number of differences, and repeats the first few that need confirmation, because they
// may have scrolled off the screen.
func (p *Printer) writeDiffSummary(all []Difference) {
	count := map[string]int{}
	var marked []string
	for _, d := range all {
		count[d.Action]++
		if d.Confirm {
			marked = append(marked, d.Name)
		}
	}
	names := strings.Join(marked[:min(len(marked), screenful)], "; ")
	if more := len(marked) - screenful; more > 0 {
		names += fmt.Sprintf("; and %d more", more)
	}
	p.printSanitized("In all: %d added, %d changed, %d removed. Marked with !: %s.", count["added"], count["changed"], count["removed"], cmp.Or(names, "none"))
}

func (p *Printer) writeDifference(d Difference) {
	switch d.Action {
	case "added":
		p.printSanitized("  + %s: %s", d.Name, d.After)
	case "removed":
		p.printSanitized("  - %s: %s", d.Name, d.Before)
	default:
		p.printSanitized("  ~ %s: %s -> %s", d.Name, d.Before, d.After)
	}
	if d.Confirm {
		p.printSanitized("    ! %s", d.Consequence)
	} else if d.Consequence != "" {
		p.printSanitized("      %s", d.Consequence)
	}
}

// Diff writes the comparison of two revisions.
func (p *Printer) Diff(c *Comparison) {
	switch {
	case len(c.Changed) == 0:
		p.printLine("Revisions %d and %d do not differ.", c.From, c.To)
	case c.From == 0:
		p.printLine("Revision %d is the first:", c.To)
	default:
		p.printLine("From revision %d to revision %d:", c.From, c.To)
	}
	p.Comparison(c)
}

// Plan writes what a change would do.
func (p *Printer) Plan(o *Outcome) {
	switch {
	case len(o.Changed) == 0 && o.From == 0:
		p.printLine("Nothing changes, and there is no revision yet.")
	case len(o.Changed) == 0:
		p.printLine("Nothing changes: revision %d stays in force.", o.From)
	case o.Restores > 0:
		p.printLine("From revision %d back to revision %d:", o.From, o.Restores)
	case o.From == 0:
		p.printLine("There is no revision yet. The first has:")
	default:
		p.printLine("Compared with revision %d:", o.From)
	}
	p.Comparison(&o.Comparison)
}

// NotApplied writes the closing line of a dry run. Call it after Plan.
func (p *Printer) NotApplied(o *Outcome) {
	if len(o.Changed) == 0 {
		return
	}
	yes := ""
	if o.NeedsConfirmation {
		yes = " --yes"
	}
	p.printLine("This was a dry run. To make exactly this change, replace --dry-run with --if-revision %d%s.", o.From, yes)
}

// Applied writes that the new revision is in force. Call it after Plan.
func (p *Printer) Applied(o *Outcome) {
	if len(o.Behind) == 0 {
		p.printLine("Revision %d is in force on every node.", o.To)
		return
	}
	p.printSanitized("Revision %d is in force. These nodes have not confirmed it, and enforce it once they catch up: %s.", o.To, strings.Join(o.Behind, ", "))
}

func (p *Printer) formatTimeAndSource(r *KeptRevision) (when, how string) {
	how = r.Source
	if r.Restores > 0 {
		how += fmt.Sprint(" to ", r.Restores)
	}
	return time.UnixMilli(r.TimeMs).In(p.Zone).Format(time.DateTime) + p.zoneSuffix(), how
}

// History writes the revisions, oldest first.
func (p *Printer) History(all []KeptRevision) {
	if len(all) == 0 {
		p.printLine("There is no revision yet: stint apply makes the first.")
		return
	}
	w := tabwriter.NewWriter(p.W, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "revision\ttime\tsource\tchanged\tauthor")
	for _, r := range all {
		when, how := p.formatTimeAndSource(&r)
		fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%s\n", r.Number, when, input.Printable(how), input.Printable(strings.Join(r.Changed, ", ")), input.Printable(r.Author))
	}
	_ = w.Flush()
	for _, r := range all {
		for _, text := range r.Warnings {
			p.printSanitized("warning of revision %d: %s", r.Number, text)
		}
	}
}

// Content writes a revision and all its files.
func (p *Printer) Content(c *Content) {
	when, how := p.formatTimeAndSource(&c.KeptRevision)
	p.printSanitized("# Revision %d of %s (%s), by %s", c.Number, when, how, c.Author)
	for _, text := range c.Warnings {
		p.printSanitized("# warning: %s", text)
	}
	if len(c.Files) == 0 {
		p.printLine("# It has no documents.")
	}
	for _, f := range c.Files {
		p.printLine("")
		p.printSanitized("# %s: %s", f.Kind, f.Name)
		p.Text(f.Text)
	}
}

// Text writes the lines of a file.
func (p *Printer) Text(text string) {
	for line := range strings.Lines(text) {
		p.printSanitized("%s", strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", " "))
	}
}

// PrintableJSON escapes the unprintable characters that encoding/json leaves in text, because they could mislead a
// terminal. The decoded values stay the same.
func PrintableJSON(text []byte) string {
	var b strings.Builder
	for _, r := range string(text) {
		if r == '\n' || strconv.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
