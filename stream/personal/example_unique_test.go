package personal_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/leatlog/leat/stream/personal"
)

func ExampleVault_SealUnique() {
	ctx := context.Background()
	config, stop := startBroker(ctx)
	defer stop()
	vault, err := personal.OpenVault(ctx, config, "shop-keys")
	if err != nil {
		log.Fatal(err)
	}
	defer vault.Close()

	email, err := vault.SealUnique(ctx, "customer-17", "ada@example.com")
	key, lookupErr := vault.KeyOf(ctx, "ada@example.com")
	fmt.Println(key == email.Key, errors.Join(err, lookupErr))

	err = vault.Erase(ctx, "customer-17")
	key, lookupErr = vault.KeyOf(ctx, "ada@example.com")
	fmt.Println(key == "", errors.Join(err, lookupErr))
	// Output:
	// true <nil>
	// true <nil>
}
