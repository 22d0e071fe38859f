"""quorate as users get it: installed outside the checkout, beside their own modules."""
