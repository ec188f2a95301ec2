// Package awslogin logs in to Amazon MSK with IAM. It is a package of its own because it links the AWS SDK, which most programs
// do not need.
//
// Import it to use a client.properties file with sasl.mechanism=AWS_MSK_IAM, in stream.LoadProperties or in package program:
//
//	import _ "github.com/leatlog/leat/stream/awslogin"
//
// Without such a file, set stream.Config.SASL to the result of [Mechanism].
package awslogin

import (
	"context"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"

	"github.com/leatlog/leat/internal/kafka/properties"
)

func init() { properties.AWSLogin = Mechanism }

// Mechanism returns the mechanism AWS_MSK_IAM with the credentials that the AWS command line would use. profile names a profile of
// the AWS configuration, and "" is the default one. The error is about that configuration: the credentials are retrieved at
// each login. MSK also requires TLS.
func Mechanism(ctx context.Context, profile string) (sasl.Mechanism, error) {
	loaded, err := config.LoadDefaultConfig(ctx, config.WithSharedConfigProfile(profile))
	if err != nil {
		return nil, fmt.Errorf("credentials of AWS: %w", err)
	}
	return aws.ManagedStreamingIAM(func(ctx context.Context) (aws.Auth, error) {
		c, err := loaded.Credentials.Retrieve(ctx)
		if err != nil {
			return aws.Auth{}, fmt.Errorf("credentials of AWS: %w", err)
		}
		return aws.Auth{AccessKey: c.AccessKeyID, SecretKey: c.SecretAccessKey, SessionToken: c.SessionToken}, nil
	}), nil
}
