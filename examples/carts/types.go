package main

// Command is what a customer wants: to add or remove a product, or to buy the cart.
type Command struct {
	Action  string `json:"action"`
	Product string `json:"product,omitempty"`
}

// Event is what has happened: products were added, removed or bought.
type Event struct {
	Action   string   `json:"action"`
	Products []string `json:"products"`
}

// Cart has the products in a cart. It is computed from the events.
type Cart []string
