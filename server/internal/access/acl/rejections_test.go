package acl

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

func userLogin(name string) store.Login { return store.Login{Kind: store.LoginOfUser, User: name} }

func TestARejectionCountsForOneMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rejections
		for _, step := range []struct {
			after      time.Duration
			user, want string
		}{
			{0, "", "[]"},
			{0, "a", "[{{user a} 1}]"},
			{30 * time.Second, "b", "[{{user a} 1} {{user b} 1}]"},
			{29 * time.Second, "b", "[{{user b} 2} {{user a} 1}]"},
			{time.Second, "", "[{{user b} 2}]"},
			{30 * time.Second, "", "[{{user b} 1}]"},
			{time.Hour + 29*time.Second, "b", "[{{user b} 1}]"},
		} {
			time.Sleep(step.after)
			if step.user != "" {
				r.Add(userLogin(step.user))
			}
			if got := fmt.Sprint(r.Recent()); got != step.want {
				t.Errorf("%+v: %s", step, got)
			}
		}
	})
}

func TestRejectionsStayBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Rejections
		for i := range 1000 {
			r.Add(userLogin(fmt.Sprint(i)))
			time.Sleep(time.Second)
		}
		if kept, reported := len(r.windows), len(r.Recent()); kept > 2*windowSeconds || reported != maxReported {
			t.Errorf("%d users are kept, and %d reported", kept, reported)
		}
	})
}
