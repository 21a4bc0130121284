package port

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestAHelloThatIsSentIsReadAndNotAByteMore(t *testing.T) {
	for _, h := range []hello{
		{Version: maxVersion, Cluster: "0123", From: "n1.00", To: "n2.00", Addr: "n1.nodes:7380"},
		{Version: maxVersion, Raft: true, From: "x"},
		{Version: maxVersion, Cluster: strings.Repeat("c", maxNameLen), From: strings.Repeat("f", maxNameLen), To: strings.Repeat("t", maxNameLen), Addr: strings.Repeat("a", maxNameLen)},
	} {
		b, err := appendHello(nil, h)
		if err != nil {
			t.Fatal(err)
		}
		r := bytes.NewReader(append(b, "next"...))
		got, err := readHello(iotest.OneByteReader(r))
		if err != nil || got != h {
			t.Errorf("sent %+v, read %+v, %v", h, got, err)
		}
		if rest, _ := io.ReadAll(r); string(rest) != "next" {
			t.Errorf("what follows the handshake must be left alone: %q is left", rest)
		}
	}
}

func TestANameThatIsTooLongIsNoHello(t *testing.T) {
	if _, err := appendHello(nil, hello{From: strings.Repeat("f", maxNameLen+1)}); err == nil {
		t.Error("a name cut short could be another node's")
	}
}

// versions makes a hello of another release.
func versions(least, most byte, extra string) []byte {
	b, _ := appendHello(nil, hello{Cluster: "c", From: "new.1", To: "a.1"})
	b[1+len(magic)], b[2+len(magic)] = least, most
	at := helloHeaderSize - 2
	binary.LittleEndian.PutUint16(b[at:], binary.LittleEndian.Uint16(b[at:])+uint16(len(extra)))
	return append(b, extra...)
}

func TestAVersionThatBothSpeakIsChosen(t *testing.T) {
	h, err := readHello(bytes.NewReader(versions(1, maxVersion+1, "fields of a later version")))
	if err != nil || h.Version != maxVersion || h.From != "new.1" || h.To != "a.1" {
		t.Errorf("a later version that speaks ours too must be let in: %+v, %v", h, err)
	}
	for old := byte(minVersion); old < maxVersion; old++ {
		if h, err := readHello(bytes.NewReader(versions(1, old, ""))); err != nil || h.Version != old {
			t.Errorf("a node of version %d dials: %+v, %v", old, h, err)
		}
		if got, err := readHelloReply(bytes.NewReader(appendHelloReply(nil, old, nil)), ""); err != nil || got != old {
			t.Errorf("a node of version %d answers: %d, %v", old, got, err)
		}
	}
	h, err = readHello(bytes.NewReader(versions(maxVersion+1, maxVersion+1, "")))
	refused := new(RefusedError)
	if !errors.As(err, &refused) || refused.Code != WrongVersion || h.From != "new.1" {
		t.Errorf("a version without ours must be refused by its name: %+v, %v", h, err)
	}
}

// helloOfVersion4 ends after the third name.
const helloOfVersion4 = "Cstint\x01\x04\x0a\x00\x01c\x03b.1\x03a.1"

func TestANodeThatIsTooOldIsNamed(t *testing.T) {
	wantTooOld := func(err error, node string) {
		t.Helper()
		refused, ok := errors.AsType[*RefusedError](err)
		if !ok || refused.Code != WrongVersion || !strings.HasPrefix(refused.Text, "node "+node+" runs a release older than 0.10: ") {
			t.Errorf("%s: %v", node, err)
		}
	}
	_, err := readHello(strings.NewReader(helloOfVersion4))
	wantTooOld(err, "b.1")
	for old := byte(1); old < minVersion; old++ {
		_, err := readHello(bytes.NewReader(versions(1, old, "")))
		wantTooOld(err, "new.1")
	}
	_, err = readHelloReply(strings.NewReader("stint\x04\x00\x03old"), "b:7380")
	wantTooOld(err, "b:7380")

	if text := tooOldError(strings.Repeat("n", 81)).Text; len(text) > 255 {
		t.Errorf("a handshake reply would cut %q", text)
	}
}

func TestALaterReleaseIsNotCalledTooOld(t *testing.T) {
	_, err := readHelloReply(bytes.NewReader(appendHelloReply(nil, 0, &RefusedError{WrongVersion, "the caller is too old"})), "b:7380")
	if err == nil || err.Error() != "refused: the caller is too old" {
		t.Errorf("the refusal became %v", err)
	}
}

func TestWhatIsNoHelloIsSeenAtItsFirstByte(t *testing.T) {
	for what, sent := range map[string]string{
		"HTTP": "G", "a Redis client": "*", "inline commands": "P", "TLS": "\x16", "nothing known": "\x00",
	} {
		// The reader would wait for ever for a second byte.
		never, w := io.Pipe()
		go func() { _, _ = w.Write([]byte(sent)) }()
		if _, err := readHello(never); !errors.Is(err, errNotStint) && !errors.Is(err, errNoTLS) {
			t.Errorf("%s: %v", what, err)
		}
		_ = never.Close()
	}
}

func TestAnAnswerThatIsSentIsRead(t *testing.T) {
	if v, err := readHelloReply(bytes.NewReader(appendHelloReply(nil, minVersion, nil)), ""); v != minVersion || err != nil {
		t.Errorf("a welcome became version %d, %v", v, err)
	}
	long := &RefusedError{WrongReceiver, strings.Repeat("x", 300)}
	_, err := readHelloReply(bytes.NewReader(appendHelloReply(nil, 0, long)), "")
	refused := new(RefusedError)
	if !errors.As(err, &refused) || refused.Code != WrongReceiver || refused.Text != long.Text[:255] {
		t.Errorf("a refusal became %v", err)
	}
	if _, err := readHelloReply(strings.NewReader("HTTP/1.1 400 Bad Request\r\n"), ""); !errors.Is(err, errNotStint) {
		t.Errorf("another protocol became %v", err)
	}
	if _, err := readHelloReply(bytes.NewReader(appendHelloReply(nil, maxVersion+1, nil)), ""); err == nil {
		t.Error("a version that was not offered must not be accepted")
	}
}

func FuzzHello(f *testing.F) {
	good, _ := appendHello(nil, hello{Raft: true, Cluster: "c", From: "a.1", To: "b.2", Addr: "a.nodes:7380"})
	f.Add(good)
	f.Add(versions(2, 3, "more"))
	f.Add([]byte(helloOfVersion4))
	f.Add(versions(1, maxVersion+1, "more"))
	f.Add([]byte("CONNECT example.com:443 HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		h, err := readHello(r)
		if read := len(b) - r.Len(); read > helloHeaderSize+maxHelloBody {
			t.Fatalf("%d bytes were read", read)
		}
		if err != nil {
			return
		}
		if h.From == "" || h.Version < minVersion || h.Version > maxVersion {
			t.Fatalf("let in: %+v", h)
		}
		h.Version = maxVersion // appendHello offers every version
		again, err := appendHello(nil, h)
		if err != nil {
			t.Fatal(err)
		}
		if same, err := readHello(bytes.NewReader(again)); err != nil || same != h {
			t.Fatalf("%+v became %+v, %v", h, same, err)
		}
	})
}

func FuzzAnswer(f *testing.F) {
	f.Add(appendHelloReply(nil, minVersion, nil))
	f.Add(appendHelloReply(nil, 0, &RefusedError{NotServing, "not now"}))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := readHelloReply(bytes.NewReader(b), "")
		if err == nil && (!bytes.HasPrefix(b, []byte(magic+"\x00")) || v != b[len(magic)+1]) {
			t.Fatalf("%q was taken for a welcome", b)
		}
	})
}
