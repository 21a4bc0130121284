package main

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

func TestEveryNameOfAnOptionIsAVariable(t *testing.T) {
	for i, c := range newProgram(new(serveOptions)).Commands {
		for _, o := range c.Options {
			for name := range strings.FieldsSeq(o.Name + " " + o.Tag.Get("aliases")) {
				variable := "STINT_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
				program := newProgram(new(serveOptions))
				p := &cli.Process{Environ: []string{variable + "=1"}}
				for range 3 { // as many arguments as the command wants
					if err := program.Commands[i].Parse(p); err == nil || !strings.HasPrefix(err.Error(), c.Name+" wants ") {
						break
					}
					p.Args = append(p.Args, "1")
				}
				if !program.Commands[i].Given(name) || program.Misspelled(p.Environ) != nil {
					t.Errorf("stint %s ignores %s", c.Name, variable)
				}
			}
		}
	}
}

func TestThePasswordComesFromTheStrongestSource(t *testing.T) {
	right, wrong := file(t, "right", "right\n"), file(t, "wrong", "wrong\n")
	addr := serveAlone(t, embedded.Config{Durability: embedded.DurabilityNone, PasswordFile: right}).Addrs().Redis[0].String()
	expand := strings.NewReplacer("RIGHT", right, "WRONG", wrong, "HOST", addr,
		"INLINE", file(t, "a.yaml", "requirepass: wrong\n"), "NAMED", file(t, "b.yaml", "requirepass-file: "+wrong+"\n")).Replace
	for _, c := range []struct{ environ, flags string }{
		{"STINT_PASSWORD_FILE=RIGHT", ""},
		{"STINT_PASSWORD_FILE=RIGHT STINT_REQUIREPASS=wrong", ""},
		{"STINT_PASSWORD_FILE=RIGHT STINT_REQUIREPASS_FILE=WRONG", ""},
		{"STINT_PASSWORD_FILE=RIGHT", "--config INLINE"},
		{"STINT_PASSWORD_FILE= STINT_REQUIREPASS=right", "--config NAMED"},
		{"STINT_REQUIREPASS_FILE=RIGHT", "--config INLINE"},
		{"STINT_PASSWORD_FILE=WRONG STINT_REQUIREPASS=wrong", "--password-file RIGHT"},
		{"STINT_PASSWORD_FILE=WRONG STINT_USER=other", "--TO redis://default:right@HOST"},
		{"STINT_REQUIREPASS=wrong", "--TO redis://:right@HOST"},
		{"STINT_PASSWORD_FILE=RIGHT", "--TO redis://default:@HOST"},
		{"", "--TO redis://:wrong@HOST --password-file RIGHT"},
	} {
		for line, addrFlag := range map[string]string{"call % PING": "addr", "status %": "addr", "top %": "addr", "backup - %": "from"} {
			flags := strings.Replace(expand(c.flags), "--TO", "--"+addrFlag, 1)
			environ := strings.Fields(expand("STINT_ADDR=HOST " + c.environ))
			if code, _, errs := piped("", environ, strings.Fields(strings.Replace(line, "%", flags, 1))...); code != cli.ExitOK {
				t.Errorf("%s, %+v: exit code %d, %s", line, c, code, errs)
			}
		}
	}
	for environ, want := range map[string]string{
		"STINT_PASSWORD_FILE=/not/there":                   "(from environment variable STINT_PASSWORD_FILE)",
		"STINT_REQUIREPASS=a STINT_REQUIREPASS_FILE=RIGHT": "give one of them",
	} {
		if code, _, errs := piped("", strings.Fields(expand(environ)), "top", "--addr", addr); code != cli.ExitUsage || !strings.Contains(errs, want) {
			t.Errorf("%s: exit code %d, %s", environ, code, errs)
		}
	}
}
