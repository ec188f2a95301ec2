package awslogin_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/properties"
	_ "github.com/leatlog/leat/stream/awslogin"
)

func TestImportEnablesTheLogin(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"credentials": "[orders]\naws_access_key_id=AKID\naws_secret_access_key=x\n",
		"client.properties": "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n" +
			"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required awsProfileName=\"orders\";\n" +
			"sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("AWS_REGION", "eu-west-1")
	t.Setenv("AWS_CONFIG_FILE", "none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(dir, "credentials"))
	c, err := properties.Load(filepath.Join(dir, "client.properties"))
	if err != nil {
		t.Fatal(err)
	}
	_, message, err := c.SASL.Authenticate(t.Context(), "broker:9092")
	if want := `"x-amz-credential":"AKID/`; err != nil || !strings.Contains(string(message), want) {
		t.Errorf("the login is %s, %v, and lacks %s", message, err, want)
	}
}
