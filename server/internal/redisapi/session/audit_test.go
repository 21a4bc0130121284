package session

import (
	"log/slog"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/access/audit"
)

func TestAnEventLoopTakesNoCommandThatWaitsForTheLog(t *testing.T) {
	state, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		before  []string
		command string
		taken   bool
	}{
		{nil, "UNBAN api:k", false},
		{nil, "SLOWLOG RESET", false},
		{nil, "UNLINK @rule:k", false},
		{nil, "UNLINK cache:k", true},
		{[]string{"MULTI", "DEL @rule:k"}, "EXEC", false},
		{[]string{"MULTI", "DEL cache:k"}, "EXEC", true},
	} {
		s, _, server := newSession("")
		server.Audit = audit.NewLog(slog.New(slog.DiscardHandler), server.Commands, state)
		send(s, x.before...)
		if taken := s.Command(words(x.command), false); taken != x.taken {
			t.Errorf("%s after %q: taken %t", x.command, x.before, taken)
		}
	}
}
