import { field } from "../actions.js";
import { setToken } from "../api.js";
import { notice } from "../components.js";
import { h, submitTo } from "../dom.js";

/** @param {boolean} rejected whether a token was tried @returns {View} */
export function signInPage(rejected) {
  const onsubmit = submitTo((form) => {
    setToken(String(new FormData(form).get("token")).trim());
    dispatchEvent(new Event("refresh"));
  });
  const input = { id: "token", type: "password", required: true, pattern: "[ -~]+", autocomplete: "current-password" };
  return {
    title: "Sign in",
    body: h(
      "form.card.sign-in",
      { onsubmit },
      field(
        "Access token",
        "token",
        input,
        "A token of the [api] options, without its name. It is kept until you close the last tab of this console. " +
          "With holdfast up, open the link that it printed.",
      ),
      h("div", { role: "alert" }, rejected && notice("bad", "The token was not accepted.")),
      h("button.primary", {}, "Sign in"),
    ),
  };
}
