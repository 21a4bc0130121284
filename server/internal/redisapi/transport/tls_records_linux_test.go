package transport

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// Content types of TLS records.
const (
	alertRecord     = 21
	handshakeRecord = 22
	dataRecord      = 23
)

// recordClient is a TLS 1.3 client that builds its own records (RFC 8446, section 5.2), because crypto/tls has no
// API for key updates, padding or record boundaries. crypto/tls does the handshake and reads the replies.
type recordClient struct {
	*client
	tcp      *net.TCPConn
	received *tap
	secret   []byte
	sequence uint64
}

func dialRecords(t testing.TB, addr string, config *tls.Config) *recordClient {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = nc.SetDeadline(time.Now().Add(patience))
	var keyLog strings.Builder
	config.KeyLogWriter = &keyLog
	c := &recordClient{tcp: nc.(*net.TCPConn), received: &tap{Conn: nc}}
	_ = c.tcp.SetLinger(0) // fuzzing would otherwise use up the ports
	secured := tls.Client(c.received, config)
	c.client = wrap(t, secured)
	if err := secured.Handshake(); err != nil {
		t.Fatal(err)
	}
	if secured.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		t.Skip("crypto/tls negotiates AES-GCM only on processors with AES instructions")
	}
	fields := strings.Fields(keyLog.String())
	c.secret, err = hex.DecodeString(fields[slices.Index(fields, "CLIENT_TRAFFIC_SECRET_0")+2])
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// deriveKey is HKDF-Expand-Label of the traffic secret.
func (c *recordClient) deriveKey(label string, size int) []byte {
	label = "tls13 " + label
	info := string([]byte{0, byte(size), byte(len(label))}) + label + "\x00"
	key, err := hkdf.Expand(sha256.New, c.secret, info, size)
	if err != nil {
		c.t.Fatal(err)
	}
	return key
}

// seal returns the next record.
func (c *recordClient) seal(contentType byte, content string, padding int) []byte {
	block, _ := aes.NewCipher(c.deriveKey("key", 16))
	aead, _ := cipher.NewGCM(block)
	nonce := c.deriveKey("iv", 12)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^c.sequence)
	c.sequence++
	inner := slices.Concat([]byte(content), []byte{contentType}, make([]byte, padding))
	header := binary.BigEndian.AppendUint16([]byte{dataRecord, 3, 3}, uint16(len(inner)+aead.Overhead()))
	return append(header, aead.Seal(nil, nonce, inner, header)...)
}

// sealData returns input in as few records as possible.
func (c *recordClient) sealData(input string) (records []byte) {
	for chunk := range slices.Chunk([]byte(input), tlsRecord) {
		records = append(records, c.seal(dataRecord, string(chunk), 0)...)
	}
	return records
}

// sealKeyUpdate returns a KeyUpdate message in two records, and switches to the next key. With a request of 1, the
// server must update its key too.
func (c *recordClient) sealKeyUpdate(request byte) []byte {
	first := c.seal(handshakeRecord, "\x18\x00", 0)
	second := c.seal(handshakeRecord, string([]byte{0, 1, request}), 0)
	c.secret = c.deriveKey("traffic upd", sha256.Size)
	c.sequence = 0
	return append(first, second...)
}

func (c *recordClient) sealCloseNotify() []byte { return c.seal(alertRecord, "\x01\x00", 0) }

// sendRecords sends all records in one write.
func (c *recordClient) sendRecords(records ...[]byte) {
	c.t.Helper()
	if _, err := c.tcp.Write(slices.Concat(records...)); err != nil {
		c.t.Fatal(err)
	}
}

// wantCloseNotify reads to the end, which must be the closing alert and not only the end of the TCP stream.
func (c *recordClient) wantCloseNotify() {
	c.t.Helper()
	extra, err := c.ReadByte()
	if err != io.EOF || c.received.ended {
		c.t.Errorf("got %q, %v; end of TCP stream: %v; want close_notify", extra, err, c.received.ended)
	}
}
