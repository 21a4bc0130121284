package health

import (
	"fmt"
	"strings"
	"testing"
)

func TestUnreadableRulesOfAnUpstreamAreAProblem(t *testing.T) {
	got := fmt.Sprint(Judge(Parse("stint_version:dev\r\nupstream:a:1\r\nupstream_up:1\r\nupstream_rules_problem:the rules of revision 3 cannot be read\r\n")))
	if !strings.Contains(got, "does not enforce the rules of its upstream") || !strings.Contains(got, "revision 3") {
		t.Errorf("the problems are %s", got)
	}
}
