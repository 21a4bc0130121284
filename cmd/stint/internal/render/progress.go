package render

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/input"
)

// Progress shows the progress of a rebalance, an import or an export. On a terminal it redraws one line. Otherwise
// it writes a line for every 10%, or when logInterval has passed since the last line.
type Progress struct {
	W        io.Writer
	Terminal bool

	drawn   bool // the bar is on screen, and its line has no newline yet
	tenth   int64
	written time.Time
	waiting string
}

const (
	logInterval = 10 * time.Second
	barWidth    = 30
)

// Show reports the number of slots moved. If the move is stalled, waiting gives the reason.
func (p *Progress) Show(moved, total int64, waiting string) {
	if waiting != p.waiting && waiting != "" {
		p.Say("waiting: %s", waiting)
	}
	resumed := waiting == "" && p.waiting != ""
	p.waiting = waiting
	if total <= 0 {
		return
	}
	moved = min(max(moved, 0), total)
	p.draw(fmt.Sprintf("%d of %d slots moved", moved, total), moved, total, resumed)
}

// Exported reports the number of keys found so far, and the percentage scanned.
func (p *Progress) Exported(keys, percent int64) {
	p.draw(fmt.Sprintf("%d keys", keys), min(max(percent, 0), 100), 100, false)
}

func (p *Progress) draw(text string, done, total int64, resumed bool) {
	text = fmt.Sprintf("%s (%d %%)", text, 100*done/total)
	switch tenth := 10 * done / total; {
	case p.Terminal:
		fmt.Fprintf(p.W, "\r[%-*s] %s", barWidth, strings.Repeat("=", int(barWidth*done/total)), text)
		p.drawn = true
	case resumed || tenth != p.tenth || time.Since(p.written) >= logInterval:
		fmt.Fprintln(p.W, text)
		p.tenth, p.written = tenth, time.Now()
	}
}

// Say writes a permanent line, which the bar does not overwrite.
func (p *Progress) Say(format string, args ...any) {
	p.End()
	fmt.Fprintln(p.W, input.Printable(fmt.Sprintf(format, args...)))
}

// End ends the line of the bar.
func (p *Progress) End() {
	if p.drawn {
		fmt.Fprintln(p.W)
		p.drawn = false
	}
}
