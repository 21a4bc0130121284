package tools

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

func TestAddrTakesRedisURLs(t *testing.T) {
	for text, want := range map[string]string{
		"redis://host":                       "host:6379   0",
		"redis://:s3cret@host:6390/3":        "host:6390  s3cret 3",
		"redis://s3cret@host:6390/":          "host:6390  s3cret 0",
		"rediss://app:s3cret%2F@[::1]:6390":  "tls:[::1]:6390 app s3cret/ 0",
		"unix:///run/s3cret.sock":            "",
		"redis://app:s3cret/x@host":          "",
		"redis://app:1,s3cret@host":          "",
		"redis://app:s3cret@host/one":        "",
		"redis://app:s3cret@host?protocol=3": "",
		"http://app:s3cret@host":             "",
	} {
		r, got := Remote{Addr: strings.Split(text, ","), Timeout: time.Second}, ""
		if err := r.Validate(); err == nil {
			got = fmt.Sprint(r.Addr[0], " ", r.User, " ", r.Requirepass, " ", r.DB)
			if shown, _ := withoutPassword(text); strings.Contains(shown, "s3cret") {
				t.Errorf("%s is shown as %s", text, shown)
			}
		} else if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the error has the password: %v", text, err)
		}
		if got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestExplicitDBOverridesTheURL(t *testing.T) {
	for flags, want := range map[string]int{"": 3, "--db 0": 0, "--db 2": 2} {
		var o Operator
		c := newOperatorCommand("top", "", &o, &o, cli.ExitFailure, nil)
		new(cli.Program).Add(c)
		p := &cli.Process{Args: strings.Fields("--addr redis://host/3 " + flags)}
		if err := c.Parse(p); err != nil || o.DB != want {
			t.Errorf("%q: database %d, want %d; error: %v", flags, o.DB, want, err)
		}
	}
}
