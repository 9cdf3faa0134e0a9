package pii

import (
	"testing"

	"github.com/bulkhead-ai/bulkhead/configs/manifest"
)

func TestLanguageDetectionTellsEachSupportedLanguageFromTheOthers(t *testing.T) {
	texts := map[string]string{
		"ar": "كيف يمكنني فتح حساب في البنك؟", "de": "Wie kann ich bitte ein Konto bei der Bank eröffnen?", "el": "Πώς μπορώ να ανοίξω λογαριασμό;",
		"en": "How do I open an account with the bank?", "es": "¿Cómo puedo abrir una cuenta en el banco?", "fr": "Je veux ouvrir un compte dans la banque.",
		"he": "איך אפשר לפתוח חשבון בבנק?", "hi": "मैं बैंक में नया खाता कैसे खोल सकता हूँ?", "it": "Come posso aprire un conto con la banca?",
		"ja": "銀行で口座を開くにはどうすればいいですか。", "kk": "Маған банкте шот ашу үшін қандай құжат керек?", "ko": "은행에서 계좌를 어떻게 개설하나요?",
		"pl": "Proszę powiedzieć, jak otworzyć konto w banku.", "pt": "Como posso abrir uma conta para o meu filho?", "ru": "Скажите, пожалуйста, как мне открыть счёт в банке?",
		"th": "ฉันจะเปิดบัญชีธนาคารได้อย่างไร", "tr": "Bu bankada bir hesap nasıl açılır?", "uk": "Скажіть, будь ласка, як мені відкрити рахунок?", "zh": "请问我怎样才能在银行开一个账户？",
	}
	for _, code := range manifest.Languages() {
		other := map[bool]string{true: "ru", false: "en"}[code == "en"]
		if IsDisallowedLanguage(texts[code], []string{code}) || !IsDisallowedLanguage(texts[code], []string{other}) || IsDisallowedLanguage("OK, 42", []string{code}) {
			t.Errorf("%s is not told from %s", code, other)
		}
	}
}
