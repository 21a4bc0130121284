package render

import (
	"fmt"
	"io"
	"strings"
	"time"
)

// Progress shows how far a rebalance or an export has come. On a terminal it redraws one line. In a log it writes a line for each
// tenth, and one in logInterval otherwise.
type Progress struct {
	W        io.Writer
	Terminal bool

	drawn   bool // the cursor is behind the bar
	tenth   int64
	written time.Time
	waiting string
}

const (
	logInterval = 10 * time.Second
	barWidth    = 30
)

// Show shows that so many slots have moved. waiting says why no more do now, if so.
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

// Exported shows that so many keys were found in a part of all.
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

// Say writes a line that stays.
func (p *Progress) Say(format string, args ...any) {
	p.End()
	fmt.Fprintln(p.W, Printable(fmt.Sprintf(format, args...)))
}

// End ends the line of the bar.
func (p *Progress) End() {
	if p.drawn {
		fmt.Fprintln(p.W)
		p.drawn = false
	}
}
