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
