"""redis-om: models on hashes and JSON, found by tags, numbers, text and nested fields.

The library reads the server's address from REDIS_OM_URL.
"""

# mypy: disable-error-code="import-not-found, misc, call-arg, operator"

from redis_om import EmbeddedJsonModel, Field, HashModel, JsonModel, SchemaDetector


class Customer(HashModel, index=True):
    email: str = Field(index=True)
    age: int = Field(index=True, sortable=True)
    about: str = Field(index=True, full_text_search=True)


class Address(EmbeddedJsonModel, index=True):
    city: str = Field(index=True)


class Order(JsonModel, index=True):
    address: Address
    labels: list[str] = Field(index=True)
    total: float = Field(index=True, sortable=True)


def main() -> None:
    SchemaDetector().run()
    for age in range(20, 60):
        about = "likes hiking" if age % 10 == 0 else "stays at home"
        Customer(email=f"user-{age}@example.com", age=age, about=about).save()
        address = Address(city="Oslo" if age % 2 else "Lima")
        Order(address=address, labels=["paid", f"batch{age // 10}"], total=age + 0.5).save()

    assert Customer.find(Customer.email == "user-33@example.com").first().age == 33
    hikers = Customer.find((Customer.about % "hike") & (Customer.age > 20)).sort_by("-age")
    assert [customer.age for customer in hikers.all()] == [50, 40, 30]
    assert Customer.find(~(Customer.age < 50)).count() == 10

    orders = Order.find((Order.address.city == "Oslo") & (Order.labels << ["batch3"]))
    assert [order.total for order in orders.sort_by("total").page(1, 2)] == [33.5, 35.5]
    Order.find(Order.total < 30).delete()
    assert Order.find().count() == 30
    print("redis-om: 40 hashes and 40 JSON documents")


if __name__ == "__main__":
    main()
