package httplimit

import (
	"io"
	"log"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestErrorsAreLoggedOnceASecond(t *testing.T) {
	var out strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out)
	synctest.Test(t, func(t *testing.T) {
		var l errorLog
		for range 101 {
			l.observe(new(http.Request), new(Decision), io.EOF)
			time.Sleep(10 * time.Millisecond) // virtual
		}
	})
	if text := out.String(); strings.Count(text, "\n") != 2 || !strings.HasSuffix(text, "requests=100\n") {
		t.Errorf("the log has\n%s", text)
	}
}
