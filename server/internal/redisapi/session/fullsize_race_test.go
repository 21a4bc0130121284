//go:build integration

package session

import "testing"

func TestSubmittingChangesNoReplyAtFullSize(t *testing.T) { compareSubmittedReplies(t, 300, 300) }

func TestWhatIsRedirectedDoesNotRunAtFullSize(t *testing.T) { redirectRandomPipelines(t, 100) }
