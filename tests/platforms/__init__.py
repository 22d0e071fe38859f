"""quorate on other systems and builds of Python, and with names that resolve late or slowly."""
