// Package awslogin provides IAM authentication for Amazon MSK. It is a separate package so that other programs don't
// have to link the AWS SDK.
//
// Import it to enable sasl.mechanism=AWS_MSK_IAM in the client.properties files that stream.LoadProperties and
// package program read:
//
//	import _ "github.com/leatlog/leat/stream/awslogin"
//
// If you don't use a properties file, set stream.Config.SASL to the result of [Mechanism].
package awslogin

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/leatlog/leat/internal/kafka/properties"
)

func init() { properties.RegisterAWSLogin(Mechanism) }

// Mechanism returns the AWS_MSK_IAM SASL mechanism, using the same credentials as the AWS CLI. An empty profile
// selects the default profile. Credentials are retrieved at each login, so Mechanism itself fails only if the AWS
// configuration can't be loaded. MSK also requires TLS.
func Mechanism(ctx context.Context, profile string) (sasl.Mechanism, error) {
	loaded, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile))
	if err != nil {
		return nil, fmt.Errorf("load the AWS configuration: %w", err)
	}
	return aws.ManagedStreamingIAM(func(ctx context.Context) (aws.Auth, error) {
		c, err := loaded.Credentials.Retrieve(ctx)
		if err != nil {
			return aws.Auth{}, fmt.Errorf("retrieve AWS credentials: %w", err)
		}
		return aws.Auth{AccessKey: c.AccessKeyID, SecretKey: c.SecretAccessKey, SessionToken: c.SessionToken}, nil
	}), nil
}
