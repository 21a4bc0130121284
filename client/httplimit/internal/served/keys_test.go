package served

import (
	"net/http"
	"testing"
	"time"

	"github.com/stint-dev/stint/client"
	. "github.com/stint-dev/stint/client/httplimit"
)

func TestEachSpellingCountsOnceWithoutALookup(t *testing.T) {
	plain := PlainHeader("Authorization")
	for name, key := range map[string]Key{
		"plain": plain, "secret": SecretHeader("Authorization"), "wrapped": func(r *http.Request) string { return "tenant " + plain(r) },
	} {
		t.Run(name, func(t *testing.T) {
			u := newSite(t, "user app on nopass ~* +check +limit +@connection\n")
			c := newClient(t, client.Options{Dial: u.server.Dial, Username: "app", Password: "any"})
			u.handler = New(c, "p", key)(respond(http.StatusOK))
			token := func(value string) *http.Request { return from("192.0.2.1:80", "Authorization", value) }
			u.want("spellings", "ynny", token("bearer t"), token("Bearer t"), token("BEARER  t"), token("bearer T"))
			if u.log.Len() > 0 {
				t.Errorf("the log has %s", &u.log)
			}
		})
	}
}

func TestSecretKeyNamesTheKeyOfTheMiddleware(t *testing.T) {
	u := newSite(t, "")
	c := newClient(t, client.Options{Direct: u.server})
	u.handler = New(c, "p", SecretHeader("X-Api-Key"))(respond(http.StatusOK))
	if err := c.Block(t.Context(), "p", SecretKey("x-api-key", "leaked"), time.Hour, ""); err != nil {
		t.Fatal(err)
	}
	u.want("a blocked API key", "ny", keyed("192.0.2.1", "leaked"), keyed("192.0.2.1", "other"))
}
