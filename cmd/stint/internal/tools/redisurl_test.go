package tools

import (
	"fmt"
	"strings"
	"testing"
)

// sourceURLs have the address, user, password, database and TLS settings that they stand for, or a part of their error.
var sourceURLs = map[string]string{
	"host:6380/2":                                          "host:6380 : 2",
	"REDIS://s3cret@host":                                  "host:6379 :s3cret -",
	"redis+cluster://:s3,cret@a:7000,b:7001":               "a:7000 :s3,cret - more",
	"redis://a:1,b:2,[::1]:3/0":                            "a:1 : 0 more",
	"redis://a,b":                                          "a:6379 : - more",
	"redis://a?addr=b:1":                                   "a:6379 : - more",
	"unix:///run/a,b":                                      "unix:/run/a,b : -",
	"redis://:1,s3cret@host":                               "host:6379 :1,s3cret -",
	"rediss://:s3cret@host:1?ssl_cert_reqs=none":           "tls:host:1 :s3cret - insecure",
	"rediss://host?ssl_cert_reqs=CERT_NONE":                "tls:host:6379 : - insecure",
	"rediss://host?ssl_cert_reqs=required&ssl_ca_certs=/a": "tls:host:6379 : - /a",
	"rediss://host?ssl_check_hostname=false":               "tls:host:6379 : -",
	"rediss://host?skip_verify=true&dial_timeout=3s":       "tls:host:6379 : - insecure",
	"rediss://host?skip_verify=false&":                     "tls:host:6379 : -",
	"rediss://host?verifyPeer=NONE&clientName=a@b":         "tls:host:6379 : - insecure",
	"rediss://host?ssl_params[verify_mode]=0":              "tls:host:6379 : - insecure",
	"rediss://host/0#insecure":                             "tls:host:6379 : 0 insecure",
	"rediss://host?ssl=false":                              "tls:host:6379 : -",
	"redis://host?tls=true&family=6&protocol=3":            "tls:host:6379 : -",
	"redis://host?db=3&username=app&password=s3cret%26@":   "host:6379 app:s3cret&@ 3",
	"redis://app@host/3?database=3&password=s3cret":        "host:6379 app:s3cret 3",
	"unix://:s3cret@/run/redis.sock?db=1":                  "unix:/run/redis.sock :s3cret 1",

	"redis://:s3cret@host?master=a":           `parameter "master" is unknown`,
	"redis://:s3cret@host?keyPrefix=a":        "--match",
	"redis://:s3cret@host/1?db=2":             `parameter "db" contradicts`,
	"redis://:s3cret@host?db=one":             `parameter "db" is not the number`,
	"rediss://host?ssl_cert_reqs=s3cret":      `parameter "ssl_cert_reqs" is neither`,
	"rediss://host?ssl_certfile=a":            "must be given together",
	"redis://:s3cret@host/one":                "the URL is not",
	"redis://:s3cret@host:port":               "the URL is not",
	"http://:s3cret@host":                     "the URL is not",
	"host:6380,password=s3cret":               "the URL is not",
	"redis+sentinel://:s3cret@a:26379/master": "Sentinels",
	"redis://host?password:s3cret":            "parameter number 1 is unknown",
	"redis://host?db=1&password%3Ds3cret":     "parameter number 2 is unknown",
	"redis://host?password:s3cret=a":          "parameter number 1 is unknown",
	"redis://host?password-s3cret==":          "parameter number 1 is unknown",
	"redis://host?password:s3cretpool=%":      "parameter number 1 has an invalid percent escape",
	"redis://host?s3cret":                     "parameter number 1 is unknown",
	"redis://host?tls%5Bca%5D=a":              `parameter "tls%5Bca%5D" is unknown`,
	"redis://host?password=a&s3cret":          "%26",
	"redis://host?password=a&s3cret=%zz":      "%26",
	"redis://host?password=s3cret%":           "%25",
	"redis://:a/s3cret@host":                  "percent-encode",
	"redis://:a#s3cret@host":                  "percent-encode",
	"redis://:s3cret%@host?db=1":              "percent-encode",
	"redis://app:123?s3cret@host":             "percent-encode",
	"redis://:a@b?s3cret=c@host":              "percent-encode",
}

func TestImportTakesTheURLsOfApplications(t *testing.T) {
	for text, want := range sourceURLs {
		s, err := parseRedisURL(text, false)
		if err != nil {
			said := err.Error()
			blamesPassword := strings.Contains(said, "percent-encode")
			if !strings.Contains(said, want) || strings.Contains(said, "s3cret") || blamesPassword != (want == "percent-encode") {
				t.Errorf("%s: %v, want %q", text, err, want)
			}
			continue
		}
		db := "-"
		if s.hasDB {
			db = fmt.Sprint(s.DB)
		}
		got := fmt.Sprintf("%s %s:%s %s %s", s.Addr[0], s.User, s.Requirepass, db, s.Cacert)
		if s.Insecure {
			got += "insecure"
		}
		if s.hasMoreHosts {
			got += "more"
		}
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestAddrDoesNotBlameThePasswordForAQuery(t *testing.T) {
	r := Remote{Addr: []string{"rediss://:s3cret@host?ssl_cert_reqs=none"}}
	if said := fmt.Sprint(r.Validate()); !strings.Contains(said, "has parameters") || strings.Contains(said, "s3cret") {
		t.Error(said)
	}
}

// FuzzSourceURL puts text before a password that was not escaped. The password is then read whole, or not shown.
func FuzzSourceURL(f *testing.F) {
	for _, seed := range []string{"", "1?", "1?a=", "1#", "1/", "@a?", "%", "1,"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, before string) {
		const secret = "s3cret"
		if strings.Contains(before, secret) {
			return
		}
		s, err := parseRedisURL("redis://app:"+before+secret+"@host", false)
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error has the password: %v", err)
		}
		if err == nil && strings.Contains(s.Addr[0], secret) {
			t.Errorf("the address %s has the password", s.Addr[0])
		}
	})
}
