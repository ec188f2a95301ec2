package properties

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

// files creates a certificate for the host "broker", and stores with it and its key in dir.
func files(t *testing.T, dir string) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "broker"}, DNSNames: []string{"broker"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, data []byte, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: data}))
	}
	plain, err := x509.MarshalPKCS8PrivateKey(key)
	chain, open := encode("CERTIFICATE", der, nil), encode("PRIVATE KEY", plain, err)
	encrypted, err := pkcs8.MarshalPrivateKey(key, []byte("inner"), nil)
	write(t, dir, "ca.pem", chain)
	write(t, dir, "open.pem", open+chain)
	write(t, dir, "encrypted.pem", encode("ENCRYPTED PRIVATE KEY", encrypted, err)+chain)
	inline := strings.NewReplacer("\n", " \\\n  ")
	write(t, dir, "inline", "ssl.keystore.certificate.chain="+inline.Replace(strings.TrimSpace(chain))+
		"\nssl.keystore.key="+inline.Replace(strings.TrimSpace(open))+"\nssl.truststore.certificates="+inline.Replace(strings.TrimSpace(chain)))
	trust, err := pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{certificate}, "outer")
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "trust.p12", string(trust))
	store, err := pkcs12.Modern.Encode(key, certificate, nil, "outer")
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "key.p12", string(store))
	write(t, dir, "old.jks", "\xfe\xed\xfe\xed")
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// TestTLS connects to a server that requires a client certificate.
func TestTLS(t *testing.T) {
	dir := t.TempDir()
	own := files(t, dir)
	pool := x509.NewCertPool()
	certificate, err := x509.ParseCertificate(own.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	pool.AddCert(certificate)
	server := &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert}

	const pemStores = "ssl.truststore.location=DIR/ca.pem\nssl.keystore.location=DIR/"
	for _, test := range []struct {
		name, settings, host string
		want                 string // part of the error, "" for success
	}{
		{"PEM", pemStores + "open.pem", "broker", ""},
		{"encrypted PEM", pemStores + "encrypted.pem\nssl.key.password=inner", "broker", ""},
		{"wrong key password", pemStores + "encrypted.pem\nssl.key.password=x", "broker", "ssl.key.password"},
		{"inline PEM", "INLINE", "broker", ""},
		{"PKCS12", "ssl.truststore.location=DIR/trust.p12\nssl.truststore.password=outer\nssl.keystore.location=DIR/key.p12\nssl.keystore.password=outer", "broker", ""},
		{"wrong password", "ssl.truststore.location=DIR/trust.p12\nssl.truststore.password=x", "broker", "ssl.truststore.password"},
		{"JKS", "ssl.truststore.location=DIR/old.jks", "broker", "-destkeystore " + dir + "/old.p12 -deststoretype PKCS12"},
		{"other host", pemStores + "open.pem", "127.0.0.1", "cannot validate certificate for 127.0.0.1"},
		{"any host", pemStores + "open.pem\nssl.endpoint.identification.algorithm=", "127.0.0.1", ""},
		{"any host, unknown authority", "ssl.keystore.location=DIR/open.pem\nssl.endpoint.identification.algorithm=", "127.0.0.1", "unknown authority"},
		{"old version", pemStores + "open.pem\nssl.enabled.protocols=TLSv1.2", "broker", ""},
		{"no certificate", "ssl.truststore.location=DIR/open.pem", "broker", "certificate required"},
		{"unsupported", "ssl.cipher.suites=TLS_AES_128_GCM_SHA256", "broker", "ssl.cipher.suites"},
	} {
		t.Run(test.name, func(t *testing.T) {
			settings := strings.ReplaceAll(test.settings, "DIR", dir)
			if settings == "INLINE" {
				settings = read(t, filepath.Join(dir, "inline"))
			}
			c, err := Load(write(t, t.TempDir(), "client.properties", "security.protocol=SSL\n"+settings))
			if err == nil {
				err = meet(t, server, c.TLS, test.host)
			}
			unexpectedError := test.want == "" && err != nil
			missingError := test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want))
			if unexpectedError || missingError {
				t.Errorf("got %v; want %q", err, test.want)
			}
		})
	}
}

// meet connects a client and a server, and returns the error of the client.
func meet(t *testing.T, server, config *tls.Config, host string) error {
	t.Helper()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			fmt.Fprint(conn, "hello")
			conn.Close()
		}
	}()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	config = config.Clone()
	config.ServerName = host
	encrypted := tls.Client(conn, config)
	defer encrypted.Close()
	_, err = io.ReadAll(encrypted)
	return err
}

// TestMechanisms checks the first message of each login.
func TestMechanisms(t *testing.T) {
	tokens := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, secret, _ := r.BasicAuth(); id != "me" || secret != "s3" || r.FormValue("scope") != "a b" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		tokens++
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"t%d","token_type":"Bearer","expires_in":3600}`, tokens)
	}))
	defer server.Close()
	t.Setenv("AWS_REGION", "eu-west-1")
	token := write(t, t.TempDir(), "token", "from-file\n")
	secrets := write(t, t.TempDir(), "secrets", "pw=from-secrets")
	const providers = "config.providers=env,file,dir\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n" +
		"config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n" +
		"config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\nsasl.mechanism=PLAIN\n"
	const oauth = "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url="
	for _, test := range []struct{ name, settings, want string }{
		{"plain", "sasl.mechanism=PLAIN\nsasl.jaas.config=M required username=al password=\"p w\";", "\x00al\x00p w"},
		{"scram", "sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=M required username=al password=pw;", "n=al,r="},
		{"token", oauth + server.URL + "\nsasl.jaas.config=M required clientId=me clientSecret=s3 scope=\"a b\" extension_pool=p1;", "auth=Bearer t1\x01pool=p1"},
		{"token with settings of Kafka 4", oauth + server.URL + "\nsasl.oauthbearer.client.credentials.client.id=me\n" +
			"sasl.oauthbearer.client.credentials.client.secret=s3\nsasl.oauthbearer.scope=a b", "auth=Bearer t2"},
		{"rejected", oauth + server.URL + "\nsasl.jaas.config=M required clientId=me clientSecret=x;", "SASL_AUTHENTICATION_FAILED"},
		{"token in a file", oauth + "file://" + token, "auth=Bearer from-file"},
		{"amazon without its package", "sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;\n" +
			"sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler", `import _ "github.com/leatlog/leat/stream/awslogin"`},
		{"providers", providers + "sasl.jaas.config=M required username=\"${env:AWS_REGION}${other:x}\" password=\"${file:" + secrets + ":pw}\";",
			"\x00eu-west-1${other:x}\x00from-secrets"},
		{"directory", providers + "sasl.jaas.config=M required username=\"${dir:" + filepath.Dir(secrets) + ":secrets}\" password=x;", "\x00pw=from-secrets\x00x"},
		{"missing variable", providers + "sasl.jaas.config=M required username=\"${env:NO_SUCH_VARIABLE}\" password=x;", "${env:NO_SUCH_VARIABLE}: the environment variable is not set"},
		{"unknown provider", "config.providers=vault", "config.providers.vault.class"},
		{"kerberos", "sasl.kerberos.service.name=kafka", "SCRAM-SHA-512"},
		{"no password", "sasl.mechanism=PLAIN", "username or password is missing"},
		{"unknown option", "sasl.mechanism=PLAIN\nsasl.jaas.config=M required username=a password=b file=c;", "option file"},
		{"unknown handler", oauth + server.URL + "\nsasl.login.callback.handler.class=io.example.Login", "io.example.Login"},
		{"TLS without its protocol", "sasl.mechanism=PLAIN\nsasl.jaas.config=M required username=a password=b;\nssl.truststore.location=x", "change security.protocol"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, err := Load(write(t, t.TempDir(), "client.properties", "security.protocol=SASL_PLAINTEXT\n"+test.settings))
			var message []byte
			for range 2 { // the second login uses the same token
				if err == nil {
					_, message, err = c.SASL.Authenticate(context.Background(), "broker:9092")
				}
			}
			if got := string(message) + fmt.Sprint(err); !strings.Contains(got, test.want) {
				t.Errorf("got %q; want %q", got, test.want)
			}
		})
	}
}
