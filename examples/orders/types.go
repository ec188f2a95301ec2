package main

// Order is a customer's order.
type Order struct {
	Number   string  `json:"number"`
	Customer string  `json:"customer"`
	Euros    float64 `json:"euros"`
}

// Customer is the recipient of an order.
type Customer struct {
	Name string `json:"name"`
	City string `json:"city"`
}

// Delivery is an order joined with its customer.
type Delivery struct {
	Order Order    `json:"order"`
	To    Customer `json:"to"`
}
