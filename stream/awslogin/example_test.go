package awslogin_test

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/stream/awslogin"
)

// This example uses the default AWS profile. Assign the mechanism to stream.Config.SASL, and set stream.Config.TLS as well.
func Example() {
	mechanism, err := awslogin.Mechanism(context.Background(), "")
	if err != nil {
		panic(err)
	}
	fmt.Println(mechanism.Name())
}
