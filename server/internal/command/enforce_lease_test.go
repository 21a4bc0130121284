package command

import (
	"strings"
	"testing"
)

func TestMergedLimitsKeepTheLeaseOfTheLowest(t *testing.T) {
	r := newRoom(t)
	r.do(strings.Split("ENFORCE,open,together,fixed-window:4:1h,k,1,,@a:k,,,together,concurrency:3:1m,k,1,,@a:k,,id", ",")...)
	if got := r.do("EXISTS", "@a:k"); got != ":1\r\n" {
		t.Errorf("no lease is held: %q", got)
	}
}

func TestReusedLeaseIDsCountAfterAnEditToAnotherAlgorithm(t *testing.T) {
	for _, job := range []string{"LIMIT p k ID job;RELEASE p:k job", "LIMITALL p k 1 ID job;RELEASE p:k job", "ENFORCE open together p k 1    job"} {
		r := newRoom(t)
		run := func(lines string) (last string) {
			for line := range strings.SplitSeq(lines, ";") {
				last = r.do(strings.Split(line, " ")...)
				if last[0] == '-' {
					t.Errorf("%s: %q", line, last)
				}
			}
			return last
		}
		run("POLICY SET p concurrency 2 1m;" + job)
		run("POLICY SET p sliding-log 2 1h;" + job + ";" + job)
		if got := run("LIMIT p k ID job"); !strings.Contains(got, "+quota") {
			t.Errorf("after two of %s: %q", job, got)
		}
	}
}
