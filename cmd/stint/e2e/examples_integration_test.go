//go:build integration && unix

package e2e

import (
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

var (
	exampleBlock = regexp.MustCompile("(?ms)^```redis\n(.*?)^```$")

	// exampleLine is the time at which a command is sent, the command, and what the document says of the reply.
	exampleLine = regexp.MustCompile(`^(?:(\d\d:\d\d:\d\d)> )?(.*?)(?: *→ (.*))?$`)
)

// TestDocumentedExamples sends the commands of the documents' ```redis blocks to a server, in order, with
// `stint call`. Each field behind the arrow must stand in what that shows. A line such as 12:30:06> LIMIT
// is sent at that time. All others are sent 10 seconds after the line before, as by a reader who types them.
func TestDocumentedExamples(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../../docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	var sent atomic.Int64
	t.Cleanup(func() {
		if sent.Load() < 70 && !t.Failed() && !strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
			t.Errorf("%d commands were sent, want at least 70", sent.Load())
		}
	})
	for _, page := range pages {
		doc := strings.TrimPrefix(page, "../../../")
		if !exampleBlock.MatchString(document(t, doc)) {
			continue
		}
		t.Run(doc, func(t *testing.T) {
			t.Parallel()
			now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
			s := start(t, "--durability", "none", "--enable-debug-command", "--debug-clock", fmt.Sprint(now.UnixNano()))
			call := func(command string) (shown []string) {
				code, stdout, stderr := tool(t, append([]string{"call", "--addr", s.Addr}, strings.Fields(command)...)...)
				if code != 0 && code != 3 { // 3: a limit refused
					t.Errorf("%s: %s", command, stderr)
				}
				for line := range strings.Lines(stdout) {
					shown = append(shown, strings.Join(strings.Fields(line), " "))
				}
				return shown
			}
			clock := s.Dial()
			for _, block := range exampleBlock.FindAllStringSubmatch(document(t, doc), -1) {
				for line := range strings.Lines(block[1]) {
					m := exampleLine.FindStringSubmatch(strings.TrimSpace(line))
					now = now.Add(10 * time.Second)
					if m[1] != "" {
						var err error
						if now, err = time.Parse(time.DateTime, "2030-01-01 "+m[1]); err != nil {
							t.Fatal(err)
						}
					}
					expect(t, clock.Do("DEBUG", "CLOCK", fmt.Sprint(now.UnixNano())), "OK")
					shown := call(m[2])
					for field := range strings.SplitSeq(m[3], ", ") {
						if field != "" && !slices.Contains(shown, field) {
							t.Errorf("%s\nreplies\n%s", line, strings.Join(shown, "\n"))
						}
					}
					sent.Add(1)
				}
			}
		})
	}
}
